package restore

import (
	"bytes"
	"context"
	"strings"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// addTable plans the home of a table, its root shards and all their descendants. Under
// another home the table keeps its ID, on which the shard of each key depends.
func (p *restorePlan) addTable(ctx context.Context, saved keyspaceSource, home, newHome string) error {
	rows, _, err := saved(home)
	if err != nil {
		return err
	}
	table, ok := readDescriptor(rows, home)
	if !ok {
		return advice.Refuse("check the names of the table and its keyspace with `tagma verify --list`, or use another backup", "the backup has no table in %q", home)
	}
	if err := p.add(ctx, newHome, rows, nil); err != nil {
		return err
	}
	renamed := table
	renamed.Home = newHome
	sources, targets, seen := table.RootNames(), renamed.RootNames(), map[string]bool{}
	for i := 0; i < len(sources); i++ {
		if seen[sources[i]] {
			return advice.Refuse("use another backup", "two shards of the table point to keyspace %q", sources[i])
		}
		seen[sources[i]] = true
		if rows, _, err = saved(sources[i]); err != nil {
			return err
		}
		raw, _ := rows.Get(headerKey)
		h, grows := shard.Decode(raw)
		if grows && h.IsPointer() {
			for side, child := range h.Children {
				h.Children[side] = newHome + strings.TrimPrefix(child, h.Home)
				sources, targets = append(sources, child), append(targets, h.Children[side])
			}
		}
		h.Home = newHome
		err := p.add(ctx, targets[i], rows, func(key, value []byte) []byte {
			if grows && bytes.Equal(key, headerKey) {
				return h.Encode()
			}
			if edited, found := p.edits[sources[i]][string(key)]; found {
				return edited
			}
			return value
		})
		if err != nil {
			return err
		}
	}
	return nil
}

var headerKey = []byte{shard.RowTag}

// readDescriptor returns the table in a home, whatever its access rules say.
func readDescriptor(home machine.Rows, name string) (shard.Table, bool) {
	found, err := ask[kv.RangeReply](unguarded(home), kv.Range{Interval: kv.Key([]byte(catalog.DescriptorKey))})
	if err != nil || len(found.KVs) != 1 {
		return shard.Table{}, false
	}
	d, ok := catalog.Decode(found.KVs[0].Value)
	return d.Table(name), ok
}

// unguarded returns a view of rows in which authentication is disabled.
func unguarded(rows machine.Rows) machine.Rows {
	view := &overlay{rows, map[string][]byte{}}
	kv.Machine{}.ResetAccess(view)
	return view
}

// read runs a read of the key-value machine. A code other than kv.CodeOK is also its error.
func read(rows machine.Rows, op kv.Op) (kv.Result, error) {
	raw, _, _ := kv.Machine{}.Read(rows, machine.Call{Protocol: machine.ProtocolOf(rows), Op: op.Encode()})
	result, err := kv.DecodeResult(raw)
	if err == nil && result.Code != kv.CodeOK {
		err = result.Code
	}
	return result, err
}

// ask returns the reply of a read.
func ask[R kv.Reply](rows machine.Rows, op kv.Op) (R, error) {
	result, err := read(rows, op)
	reply, _ := result.Reply.(R)
	return reply, err
}

// overlay keeps what is set apart from the rows. Only Get sees it.
type overlay struct {
	machine.Rows
	set map[string][]byte
}

func (o *overlay) Set(key, value []byte) { o.set[string(key)] = bytes.Clone(value) }

func (o *overlay) Get(key []byte) ([]byte, bool) {
	if value, ok := o.set[string(key)]; ok {
		return value, true
	}
	return o.Rows.Get(key)
}

// Protocol serves machine.ProtocolOf.
func (o *overlay) Protocol() int { return machine.ProtocolOf(o.Rows) }
