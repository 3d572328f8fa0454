package client

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/shardwalk"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

// walk returns the keys from a position on, sorted and with repetitions. Each read uses the table that open
// returns, and a position that has been through JSON.
func (m *model) walk(from shardwalk.Position, open func(read int) *Table) (keys []string) {
	m.t.Helper()
	for read := 0; ; read++ {
		pairs, next, err := open(read).ControlPlane().Walk(m.t.Context(), kv.Range{Interval: allKeys, Limit: 7}, from)
		m.must(err)
		keys = append(keys, keysOf(pairs)...)
		if next == nil {
			return slices.Sorted(slices.Values(keys))
		}
		stored, err := json.Marshal(next)
		m.must(err)
		from = shardwalk.Position{}
		m.must(json.Unmarshal(stored, &from))
	}
}

func TestWalkReadsEachKeyOnceWithOneCallForEachPage(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table := m.create(byFirstPart)
	want := m.fill(table, 200, 1)
	m.splitAll(3)
	if got := m.walk(shardwalk.Position{}, func(int) *Table { return table }); !slices.Equal(got, want) {
		t.Errorf("the walk finds %d of %d keys", len(got), len(want))
	}
	reads := 0
	m.calls = 0
	m.walk(shardwalk.Position{}, func(int) *Table { reads++; return table })
	if m.calls != reads {
		t.Errorf("%d reads take %d calls", reads, m.calls)
	}
}

func TestWalkMissesNoKeyBesideSplits(t *testing.T) {
	for every := 1; every <= 12; every++ {
		m := newModel(t, NewestProtocol())
		table := m.create(byFirstPart)
		want := m.fill(table, 100, 1)
		m.splitEvery(every, 3)
		got := m.walk(shardwalk.Position{}, func(read int) *Table {
			if read%3 == 2 {
				table = m.reopen()
			}
			return table
		})
		if !slices.Equal(slices.Compact(got), want) {
			t.Errorf("with a split at every %d calls, the walk finds %d of %d keys", every, len(got), len(want))
		}
	}
}

// The position is in the first half of a shard, and says nothing about the keys of the second.
func TestWalkMissesNoKeyIfItsSplitIsUndone(t *testing.T) {
	m := newModel(t, NewestProtocol())
	table := m.create(byFirstPart)
	want, backup := m.fill(table, 100, 1), m.backup()
	m.splitAll(1)
	got := m.walk(shardwalk.Position{}, func(read int) *Table {
		if read == 2 {
			m.keyspaces = backup
		}
		return table
	})
	if !slices.Equal(slices.Compact(got), want) {
		t.Errorf("the walk finds %d of %d keys", len(got), len(want))
	}
}

func TestWalkStartsAgainFromAForeignPosition(t *testing.T) {
	m := newModel(t, NewestProtocol())
	table := m.create(byFirstPart)
	want, id := m.fill(table, 30, 1), table.ID()
	for _, from := range []shardwalk.Position{{Table: "another", Root: 1}, {Table: id, Root: 2}, {Table: id, Root: -1},
		{Table: id, Root: 1, Depth: -1}, {Table: id, Root: 1, Depth: shard.MaxDepth + 1}, {Table: id, Root: 1, Depth: 1, Prefix: 1}} {
		if got := m.walk(from, func(int) *Table { return table }); !slices.Equal(got, want) {
			t.Errorf("from %+v, the walk finds %d of %d keys", from, len(got), len(want))
		}
	}
}
