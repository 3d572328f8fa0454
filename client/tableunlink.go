package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/kv"
)

// A deleted DynamoDB table must keep its shards for a while, because their history is its stream. The names of the
// shards have the table's ID, so a later table of the same name does not meet them. Such a table is unlinked, like an
// open file:
//
//  1. The index gets the entry "T/deleted/ID", from which whoever may delete tables learns what to purge, and when.
//  2. The keyspace K/tables/T/deleted gets the same under the key ID, for readers whose keys are confined to the table.
//  3. The table's own entry and its home are deleted, as in any deletion.
//
// A purge deletes the shards, the note of step 2, and last the entry of step 1. So anybody can finish either operation.

const (
	unlinkedKeyspace = "deleted" // follows the name of the home
	unlinkedInfix    = "/deleted/"
)

// unlinkedRecord is the stored value of an entry and of a note.
type unlinkedRecord struct {
	Descriptor json.RawMessage `json:"descriptor"`
	Until      int64           `json:"until"` // milliseconds since 1970
}

// UnlinkedTable is a deleted table whose shards are kept. It belongs to [ControlPlane].
type UnlinkedTable struct {
	Name  string
	Until time.Time // when it is to be purged
	Rows  *Table    // raw
	pair  kv.KV     // its entry or note
}

// Unlink is [Table.Drop], but keeps the shards until Purge. Programs that have the table open can go on using it.
func (p ControlPlane) Unlink(ctx context.Context, t *Table, until time.Time) error {
	return t.dropWith(ctx, func(ctx context.Context, t *Table) error {
		stored, _, err := t.home.Get(ctx, descriptorKey.Key)
		if layout, _ := decodeDescriptor(stored.Value); err != nil || layout.ID != t.layout.ID {
			return err // a concurrent deletion has finished
		}
		record, err := json.Marshal(unlinkedRecord{stored.Value, until.UnixMilli()})
		if err != nil {
			return err
		}
		if _, _, err := p.Client.tableIndex().Put(ctx, kv.Put{Key: unlinkedEntry(t), Value: record}); err != nil {
			return err
		}
		_, _, err = unlinkedNotes(t.home).Put(ctx, kv.Put{Key: []byte(t.layout.ID), Value: record})
		return err
	})
}

func unlinkedEntry(t *Table) []byte { return []byte(t.name + unlinkedInfix + t.layout.ID) }

func unlinkedNotes(home *Client) *Client {
	return home.Keyspace(string(home.conn.Name) + unlinkedKeyspace)
}

// UnlinkedAs returns at most so many of the unlinked tables that have had a name, the newest first.
// A key that may read a table of that name suffices.
func (p ControlPlane) UnlinkedAs(ctx context.Context, name string, limit int64) ([]UnlinkedTable, error) {
	home, err := p.Client.tableHome(name)
	if err != nil {
		return nil, err
	}
	newest := kv.Range{Interval: allKeys, SortBy: kv.TargetMod, Descending: true, Limit: limit}
	found, _, err := unlinkedNotes(home).Range(ctx, newest)
	var tables []UnlinkedTable
	for _, note := range found.KVs {
		if u, ok := p.decodeUnlinked(name, note); ok {
			tables = append(tables, u)
		}
	}
	return tables, err
}

// Unlinked returns the unlinked tables of the keyspace, or those of one name unless that is empty.
// They are sorted by name, and then the newest first. It needs a key that may list the tables.
func (p ControlPlane) Unlinked(ctx context.Context, name string) (tables []UnlinkedTable, _ error) {
	entries := kv.Range{Interval: allKeys}
	if name != "" {
		entries.Interval = kv.Prefix([]byte(name + unlinkedInfix))
	}
	err := p.Client.tableIndex().Pages(ctx, entries, func(page kv.RangeReply, _ int64) error {
		for _, entry := range page.KVs {
			name, _, _ := strings.Cut(string(entry.Key), unlinkedInfix)
			if u, ok := p.decodeUnlinked(name, entry); ok {
				tables = append(tables, u)
			}
		}
		return nil
	})
	slices.SortFunc(tables, func(a, b UnlinkedTable) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), cmp.Compare(b.pair.Mod, a.pair.Mod))
	})
	return tables, err
}

func (p ControlPlane) decodeUnlinked(name string, pair kv.KV) (UnlinkedTable, bool) {
	const maxRecord = 2048 // bytes
	var record unlinkedRecord
	if len(pair.Value) > maxRecord || json.Unmarshal(pair.Value, &record) != nil {
		return UnlinkedTable{}, false
	}
	layout, valid := decodeDescriptor(record.Descriptor)
	home, err := p.Client.tableHome(name)
	if !valid || err != nil {
		return UnlinkedTable{}, false
	}
	return UnlinkedTable{name, time.UnixMilli(record.Until), uncachedTable(name, home, layout).Raw(), pair}, true
}

// Purge deletes the shards of a table that Unlinked has returned, and can be repeated. It spares them if the table
// has its name, because it was restored or its unlinking is unfinished. If the table changes meanwhile, it fails with
// [ErrConflict].
func (p ControlPlane) Purge(ctx context.Context, u UnlinkedTable) error {
	err := p.purge(ctx, u)
	if errors.Is(err, errReplaced) {
		return tableError(ErrConflict, "try again", "a table %q was deleted or restored meanwhile", u.Name)
	}
	return err
}

func (p ControlPlane) purge(ctx context.Context, u UnlinkedTable) error {
	t, index := uncachedTable(u.Name, u.Rows.home, u.Rows.layout), p.Client.tableIndex()
	if err := t.home.ControlPlane().RequireErase(ctx); err != nil {
		return err
	}
	// A restored table may be unlinked again. That writes in the opposite order, so an unchanged entry vouches for these
	// reads.
	named, opened, err := t.home.Range(ctx, kv.Range{Interval: descriptorKey})
	if err != nil {
		return err
	}
	notes := unlinkedNotes(t.home)
	note, noted, err := notes.Get(ctx, []byte(t.layout.ID))
	if err != nil {
		return err
	}
	entry, listed, err := index.Get(ctx, u.pair.Key)
	if err != nil || !listed {
		return err
	}
	if entry.Mod != u.pair.Mod {
		return errReplaced
	}
	hasName := slices.ContainsFunc(named.KVs, func(stored kv.KV) bool {
		layout, _ := decodeDescriptor(stored.Value)
		return layout.ID == t.layout.ID
	})
	if !hasName {
		t.opened = opened
		if err := t.deleteShards(ctx, nil); err != nil {
			return err
		}
	}
	if noted {
		if err := deleteEntry(ctx, notes, note); err != nil {
			return err
		}
	}
	if err := dropIfEmpty(ctx, notes); err != nil {
		return err
	}
	return deleteEntry(ctx, index, entry)
}

// dropIfEmpty leaves a keyspace alone that has or gets a key.
func dropIfEmpty(ctx context.Context, c *Client) error {
	found, revision, err := c.Range(ctx, kv.Range{Interval: allKeys, KeysOnly: true, Limit: 1})
	if err == nil && len(found.KVs) == 0 {
		_, _, err = execute[kv.TxnReply](ctx, c, kv.Drop{Revision: revision})
	}
	return err
}
