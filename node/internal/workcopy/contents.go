package workcopy

import (
	"cmp"
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/jobs"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/control"
)

// Contents says what can be restored from a state by name.
type Contents struct {
	Datasets []Dataset // ascending by keyspace, and then by table
	Unnamed  int       // keyspaces that were last written under protocol 1, which stored only a hash of the name
}

// Dataset is a keyspace or a table.
type Dataset struct {
	Keyspace string
	Table    string // empty for the keyspace itself
	Bytes    int64  // of keys and values, with their history
}

// Contents opens each store, and lists the keyspaces that its group owns.
func (s *State) Contents(ctx context.Context) (*Contents, error) {
	lists := make([][]control.KeyspaceUsage, len(s.Parts))
	err := jobs.Each(context.WithoutCancel(ctx), jobs.List, len(s.Parts), func(_ context.Context, i int) (err error) { // the callers say what an interruption means
		lists[i], err = s.Parts[i].Store.keyspaces()
		return err
	})
	if err != nil {
		return nil, err
	}
	c, sizes := &Contents{}, map[Dataset]int64{}
	for i, p := range s.Parts {
		for _, k := range lists[i] {
			switch {
			case !p.Ranges.Has(uint64(binary.BigEndian.Uint32(k.Hash[:]))): // the rest of a move
			case k.Name == "":
				c.Unnamed++
			default:
				sizes[datasetOf(k.Name)] += k.Bytes
			}
		}
	}
	c.Datasets = slices.SortedFunc(maps.Keys(sizes), func(a, b Dataset) int {
		return cmp.Or(cmp.Compare(a.Keyspace, b.Keyspace), cmp.Compare(a.Table, b.Table))
	})
	for i, d := range c.Datasets {
		c.Datasets[i].Bytes = sizes[d]
	}
	return c, nil
}

func (x *Store) keyspaces() ([]control.KeyspaceUsage, error) {
	if x.dropped != nil {
		return x.dropped.keyspaces, nil
	}
	defer x.Release()
	if err := x.Open(); err != nil {
		return nil, err
	}
	list := x.Remains.Plane().Keyspaces()
	return list, x.Rows.Err()
}

// datasetOf returns the table to which a keyspace belongs, or else the keyspace.
func datasetOf(keyspace string) Dataset {
	home, inTable := shard.HomeOf(keyspace) // KEYSPACE/tables/TABLE/
	if !inTable {
		return Dataset{Keyspace: keyspace}
	}
	home = strings.TrimSuffix(home, "/")
	at := strings.LastIndexByte(home, '/')
	return Dataset{Keyspace: strings.TrimSuffix(home[:at], catalog.IndexSuffix), Table: home[at+1:]}
}
