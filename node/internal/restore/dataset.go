package restore

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// dataset reads the keys of a keyspace or a table in a saved state, whatever its access rules say.
type dataset struct {
	table   shard.Table // zero for a keyspace, and for a table that does not exist
	leaves  []*leaf     // the keyspaces that hold keys, in the order of their places
	byPlace map[shard.Place]*leaf
}

// leaf is a shard that has not split, or a whole keyspace, whose place is zero.
type leaf struct {
	name  string
	place shard.Place
	rows  machine.Rows
}

// openDataset finds the keyspace of a name or, for a table, the shards of that home.
func openDataset(source keyspaceSource, name string, isTable bool) (*dataset, error) {
	d := &dataset{byPlace: map[shard.Place]*leaf{}}
	rows, _, err := source(name)
	if err != nil {
		return nil, err
	}
	if !isTable {
		d.addLeaf(name, shard.Place{}, rows)
		return d, nil
	}
	table, exists := readDescriptor(rows, name)
	if !exists {
		return d, nil
	}
	d.table = table
	seen := map[string]bool{}
	for root, keyspace := range table.RootNames() {
		if err := d.addShard(source, keyspace, shard.Place{Root: root}, seen); err != nil {
			return nil, err
		}
	}
	return d, nil
}

func (d *dataset) addShard(source keyspaceSource, keyspace string, place shard.Place, seen map[string]bool) error {
	if seen[keyspace] {
		return advice.Refuse("use another backup", "two shards of the table point to keyspace %q", keyspace)
	}
	seen[keyspace] = true
	rows, _, err := source(keyspace)
	if err != nil {
		return err
	}
	raw, _ := rows.Get(headerKey)
	h, grows := shard.Decode(raw)
	if !grows || !h.IsPointer() || place.Depth == shard.MaxDepth {
		d.addLeaf(keyspace, place, rows)
		return nil
	}
	for side, child := range h.Children {
		if err := d.addShard(source, child, place.Child(side), seen); err != nil {
			return err
		}
	}
	return nil
}

func (d *dataset) addLeaf(name string, place shard.Place, rows machine.Rows) {
	l := &leaf{name, place, unguarded(rows)}
	d.leaves, d.byPlace[place] = append(d.leaves, l), l
}

// leafOf returns the leaf that holds a key. The dataset must exist.
func (d *dataset) leafOf(key []byte) *leaf {
	var point shard.Point
	if d.table.Roots > 0 {
		point = d.table.Locate(key)
	}
	place := shard.Place{Root: point.Root}
	for d.byPlace[place] == nil { // the leaves cover every point
		place = place.Child(point.Bit(place.Depth))
	}
	return d.byPlace[place]
}

// get returns nil for a key that does not exist.
func (d *dataset) get(key []byte) (*kv.KV, error) {
	if len(d.leaves) == 0 {
		return nil, nil
	}
	reply, err := ask[kv.RangeReply](d.leafOf(key).rows, kv.Range{Interval: kv.Key(key)})
	if err != nil || len(reply.KVs) == 0 {
		return nil, err
	}
	return &reply.KVs[0], nil
}

// revisionAt returns the revision of the shard from which the one at a place of a later state descends, and whose
// revisions that one continues. It returns 0 if there is none, as in a table that was created again.
func (d *dataset) revisionAt(tableID string, place shard.Place) int64 {
	at := slices.IndexFunc(d.leaves, func(l *leaf) bool { return place.Within(l.place) })
	if at < 0 || tableID != d.table.ID {
		return 0
	}
	return revisionOf(d.leaves[at].rows)
}
