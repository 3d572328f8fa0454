package client

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

// fillRoutes puts keys in ascending order. Each route has a run of them, which lies in one shard.
func (m *model) fillRoutes(shards, count, run, size int) (table *Table, keys []string) {
	table = m.create(TableOptions{TableLayout: TableLayout{Shards: shards, RouteSeparator: "/"}})
	for i := range count {
		keys = append(keys, fmt.Sprintf("%04d/%04d", i/run, i))
		_, _, err := table.Put(m.t.Context(), kv.Put{Key: []byte(keys[i]), Value: make([]byte, size)})
		m.must(err)
	}
	return table, keys
}

// expectPages pages through a table, and requires that every page but the last has pageKeys keys.
func (m *model) expectPages(table *Table, op kv.Range, keys []string, pageKeys int) {
	m.t.Helper()
	for cursor := ""; len(keys) > 0; {
		page, err := table.Page(m.t.Context(), op, cursor)
		m.must(err)
		n := min(pageKeys, len(keys))
		if !slices.Equal(keysOf(page.KVs), keys[:n]) || page.More != (n < len(keys)) || page.More && string(page.Next) != keys[n] ||
			!op.NoCount && page.Count != int64(len(keys)) {
			m.t.Fatalf("%+v gives %d of %d keys and goes on at %q; want %d of %d", op, len(page.KVs), page.Count, page.Next, n, len(keys))
		}
		keys, cursor, op.Interval = keys[n:], page.Cursor, keyOrder(op.Descending).from(op.Interval, page.Next)
	}
}

func TestShardsSendAboutTheirShareOfAPage(t *testing.T) {
	const pages, limit, size = 8, 500, 200
	for _, c := range []struct{ shards, run, maxCalls, maxPairs int }{ // for each page
		{1, 1, 1, limit * 5 / 4}, {16, 1, 18, 2 * limit}, {64, 1, 68, 5 * limit / 2},
		{64, 20, 64 + 30, 4 * limit}, {64, pages * limit, 64 + 4, limit * 3 / 2},
	} {
		m, received := newModel(t, protocol.Newest), 0
		table, keys := m.fillRoutes(c.shards, pages*limit, c.run, size)
		op := kv.Range{Interval: allKeys, Limit: limit, NoCount: true}
		m.calls, m.answered = 0, func(bytes int) { received += bytes }
		m.expectPages(table, op, keys, limit)
		if m.calls > pages*c.maxCalls || received > pages*c.maxPairs*size {
			t.Errorf("%+v: a page takes %d calls, and the bytes of %d values", c, m.calls/pages, received/pages/size)
		}
		received = 0
		got, err := m.list(table, op, "")
		if err != nil || !slices.Equal(keysOf(got.KVs), keys[:limit]) || !got.More || received > c.maxPairs*size {
			t.Errorf("%+v: a list of %d keys takes the bytes of %d values: %v", c, len(got.KVs), received/size, err)
		}
	}
}

func TestTablePagesAreFullWhereverTheKeysLie(t *testing.T) {
	for variant := range 8 {
		m := newModel(t, protocol.Newest)
		table, keys := m.fillRoutes(8, 100, 30, 1)
		op := kv.Range{Interval: allKeys, Descending: variant&1 != 0, NoCount: variant&2 != 0}
		if op.Descending {
			slices.Reverse(keys)
		}
		if variant&4 != 0 {
			m.splitEvery(3, 3)
		}
		for _, op.Limit = range []int64{25, 40, math.MaxInt64} {
			m.expectPages(table, op, keys, int(min(op.Limit, 100)))
		}
	}
}

func TestTablePageEndsBeforeOmittedKeys(t *testing.T) {
	for _, shards := range []int{1, 2, 16} {
		m := newModel(t, protocol.Newest)
		table, keys := m.fillRoutes(shards, 10, 5, kv.MaxPayload/4)
		m.expectPages(table, kv.Range{Interval: allKeys}, keys, 3)
	}
}

func TestTablePageHoldsFewLongValues(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table, _ := m.fillRoutes(64, 64, 1, kv.MaxPayload/8)
	merge, held := tableMerge{table: table, op: kv.Range{Interval: allKeys, Limit: 100}, onePage: true}, 0
	_, _, err := merge.open(t.Context(), nil)
	for _, s := range merge.scans {
		held += pairsSize(s.pairs)
	}
	if err != nil || len(merge.scans) == 0 || held > tablePageBytes {
		t.Errorf("%d scans hold %d bytes: %v", len(merge.scans), held, err)
	}
}

func TestTablePageShowsOneStateDespiteWritesBetweenItsCalls(t *testing.T) {
	const shards, limit = 8, 30
	for _, c := range []struct{ compact, cursor bool }{{false, false}, {true, false}, {true, true}} {
		m, op, cursor := newModel(t, protocol.Newest), kv.Range{Interval: allKeys, Limit: limit}, ""
		table, keys := m.fillRoutes(shards, limit, limit, 1)
		if c.cursor {
			page, err := table.Page(t.Context(), op, "")
			m.must(err)
			cursor = page.Cursor
		}
		before := m.backup()
		_, _, err := table.Delete(t.Context(), kv.DeleteRange{Interval: kv.Key([]byte(keys[limit-1]))})
		if m.must(err); c.compact {
			m.must(table.Compact(t.Context(), 0))
			keys = keys[:limit-1]
		}
		after := m.keyspaces
		m.keyspaces, m.calls, m.arrive = before, 0, func(string) {
			if m.calls > shards {
				m.keyspaces = after
			}
		}
		page, err := table.Page(t.Context(), op, cursor)
		if c.cursor != errors.Is(err, ErrStaleCursor) || !c.cursor && (err != nil || !slices.Equal(keysOf(page.KVs), keys) || page.Count != int64(len(keys))) {
			t.Errorf("%+v: %d of %d keys, %v", c, len(page.KVs), page.Count, err)
		}
	}
}
