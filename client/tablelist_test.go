package client

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// list joins the pages of Table.List.
func (m *model) list(table *Table, op kv.Range, cursor string) (whole TablePage, err error) {
	whole.Cursor, err = table.List(m.t.Context(), op, cursor, func(page kv.RangeReply, _ int64) error {
		whole.KVs, whole.Count, whole.More = append(whole.KVs, page.KVs...), whole.Count+page.Count, page.More
		return nil
	})
	return whole, err
}

// cursorReads return keys and their cursor. They call meanwhile once, after the cursor is fixed.
var cursorReads = map[string]func(m *model, op kv.Range, meanwhile func()) (TablePage, error){
	"list": func(m *model, op kv.Range, meanwhile func()) (TablePage, error) {
		defer meanwhile()
		return m.list(m.reopen(), op, "")
	},
	"snapshot": func(m *model, op kv.Range, meanwhile func()) (TablePage, error) {
		s, err := m.reopen().Snapshot(m.t.Context())
		m.must(err)
		meanwhile()
		return m.list(m.reopen(), op, s.Cursor())
	},
	"pages": func(m *model, op kv.Range, meanwhile func()) (TablePage, error) {
		op.Limit = 5
		page, err := m.reopen().Page(m.t.Context(), op, "")
		for meanwhile(); err == nil && page.More; {
			earlier := page.KVs
			op.Interval = keyOrder(op.Descending).from(op.Interval, page.Next)
			page, err = m.reopen().Page(m.t.Context(), op, page.Cursor)
			page.KVs = append(earlier, page.KVs...)
		}
		return page, err
	},
}

func TestWatchGoesOnFromARead(t *testing.T) {
	for name, read := range cursorReads {
		for variant := range 8 {
			synctest.Test(t, func(t *testing.T) {
				m := newModel(t, protocol.Newest)
				table := m.create(byFirstPart)
				keys, op := m.fill(table, 12, 1), kv.Range{Interval: allKeys, Descending: variant&1 != 0, NoCount: variant&2 != 0}
				if variant&4 != 0 {
					keys, op.Interval = keys[11:], kv.Prefix([]byte("0011/"))
				} else if op.Descending {
					slices.Reverse(keys)
				}
				m.splitAll(1)
				page, err := read(m, op, func() {
					m.fill(table, 12, 1)
					m.splitAll(1)
				})
				if err != nil || !slices.Equal(keysOf(page.KVs), keys) || slices.ContainsFunc(page.KVs, func(p kv.KV) bool { return p.Version != 1 }) {
					t.Fatalf("%s %d finds %+v, %v", name, variant, page, err)
				}
				want := map[string][]int{}
				for _, key := range keys {
					want[key] = []int{2}
				}
				if got := changesIn(m.watched(m.reopen(), op.Interval, TableWatchOptions{Cursor: page.Cursor}, func() {})); got != fmt.Sprint(want) {
					t.Errorf("%s %d: the watch from %s sees %s", name, variant, page.Cursor, got)
				}
			})
		}
	}
}

func TestLostPositionsAreStaleCursors(t *testing.T) {
	for name, lose := range map[string]func(m *model, table *Table, backups []map[string]*modelRows){
		"compaction":     func(m *model, table *Table, _ []map[string]*modelRows) { m.must(table.Compact(m.t.Context(), 0)) },
		"undone split":   func(m *model, _ *Table, backups []map[string]*modelRows) { m.keyspaces = backups[0] },
		"undone changes": func(m *model, _ *Table, backups []map[string]*modelRows) { m.keyspaces = backups[1] },
	} {
		for _, keys := range []kv.Interval{allKeys, kv.Prefix([]byte("0000/"))} {
			synctest.Test(t, func(t *testing.T) {
				m, op := newModel(t, protocol.Newest), kv.Range{Interval: keys}
				table := m.create(byFirstPart)
				backups := []map[string]*modelRows{m.backup()}
				m.splitAll(1)
				backups = append(backups, m.backup())
				m.fill(table, 4, 1)
				before, err := m.list(table, op, "")
				m.must(err)
				m.fill(table, 4, 1)
				m.fill(table, 4, 1)
				lose(m, table, backups)
				var errs [3]error
				_, errs[0] = m.list(table, op, before.Cursor)
				_, errs[1] = table.Page(t.Context(), op, before.Cursor)
				for _, err := range table.Watch(t.Context(), keys, TableWatchOptions{Cursor: before.Cursor}) {
					errs[2] = err
				}
				synctest.Wait() // the watch's other shards need their answers before the model stops
				for call, err := range errs {
					if !errors.Is(err, ErrStaleCursor) || errors.Is(err, kv.CodeCompacted) != (name == "compaction") {
						t.Errorf("%s: call %d for %q ends with %v", name, call, keys, err)
					}
				}
				_, err = m.list(table, op, "")
				m.must(err)
			})
		}
	}
}

// countedRows counts the rows that scans pass.
type countedRows struct {
	machine.Rows
	passed *int
}

func (r countedRows) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	r.Rows.Scan(lo, hi, func(key, value []byte) bool { *r.passed++; return yield(key, value) })
}

func (r countedRows) ScanBack(lo, hi []byte, yield func(key, value []byte) bool) {
	r.Rows.ScanBack(lo, hi, func(key, value []byte) bool { *r.passed++; return yield(key, value) })
}

// longTable has keys so long that a few hundred take several parts. Those in the middle are deleted.
func (m *model) longTable(layout TableLayout) (table *Table, keys []string) {
	table = m.create(TableOptions{TableLayout: layout})
	for i := range 700 {
		keys = append(keys, fmt.Sprintf("q/%04d%8000s", i, ""))
		_, _, err := table.Put(m.t.Context(), kv.Put{Key: []byte(keys[i])})
		m.must(err)
	}
	_, _, err := table.Delete(m.t.Context(), kv.DeleteRange{Interval: kv.Interval{Key: []byte(keys[150]), End: []byte(keys[550])}})
	m.must(err)
	return table, slices.Delete(keys, 150, 550)
}

func TestLimitedReadsInBothDirections(t *testing.T) {
	testenv.Slow(t)
	for _, layout := range []TableLayout{{Shards: 1, RouteSeparator: "/"}, {Shards: 1}, {Shards: 2}} {
		m, passed := newModel(t, protocol.Newest), 0
		table, keys := m.longTable(layout)
		for _, rows := range m.keyspaces {
			rows.Rows = countedRows{rows.Rows, &passed}
		}
		for variant := range 4 {
			for _, limit := range []int{3, 150, 300} {
				op := kv.Range{Interval: kv.Prefix([]byte("q/")), Limit: int64(limit), Descending: variant&1 != 0, NoCount: variant&2 != 0}
				passed = 0
				got, err := m.list(table, op, "")
				if err != nil || !slices.Equal(keysOf(got.KVs), keys[:limit]) || got.More != (limit < 300) || !op.NoCount && got.Count != 300 {
					t.Fatalf("%+v, %+v: %d of %d keys, more: %t, %v", layout, op, len(got.KVs), got.Count, got.More, err)
				}
				if limit > 3 {
					continue
				}
				page, _, err := table.Range(t.Context(), op)
				if err != nil || !slices.Equal(keysOf(page.KVs), keys[:3]) || string(page.Next) != keys[3] || op.NoCount && passed > 12*layout.Shards {
					t.Errorf("%+v, %+v: a page of %d keys after %d rows, %v", layout, op, len(page.KVs), passed, err)
				}
			}
			slices.Reverse(keys)
		}
	}
}

func TestCountedLastKeysLeaveOtherValuesUnread(t *testing.T) {
	received, source := 0, newModel(t, protocol.Newest)
	table, keys := source.longTable(TableLayout{Shards: 1, RouteSeparator: "/"})
	source.answered = func(bytes int) { received += bytes }
	for _, interval := range []kv.Interval{kv.Prefix([]byte("q/")), allKeys} {
		source.expectScan(table, kv.Range{Interval: interval, Descending: true, Limit: 1}, keys[299:], 300, func() {})
	}
	if received > 50*len(keys[0]) {
		t.Errorf("two reads of the last key have received %d bytes", received)
	}
}

func TestDescendingPartsCoverTheRange(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table, keys := m.longTable(TableLayout{Shards: 1, RouteSeparator: "/"})
	slices.Reverse(keys)
	var got []string
	op := kv.Range{Interval: kv.Prefix([]byte("q/")), Descending: true, NoCount: true, Part: true}
	for more := true; more && len(got) <= len(keys); {
		page, _, err := table.Range(t.Context(), op)
		m.must(err)
		got, more = append(got, keysOf(page.KVs)...), len(page.Rest) > 0
		op.Interval = keyOrder(true).from(op.Interval, page.Rest)
	}
	if !slices.Equal(got, keys) {
		t.Errorf("got %d keys from %.6s on, want %d from %.6s on", len(got), got[0], len(keys), keys[0])
	}
}

func TestCursorOfAReadAtAPastRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, op := newModel(t, protocol.Newest), kv.Range{Interval: kv.Prefix([]byte("0000/"))}
		table := m.create(byFirstPart)
		m.fill(table, 1, 1)
		then, err := table.Page(t.Context(), op, "")
		m.must(err)
		m.fill(table, 1, 1)
		op.Revision = then.Revision
		if again, err := m.list(table, op, ""); err != nil || again.Cursor != then.Cursor {
			t.Errorf("the cursor is %s, want %s: %v", again.Cursor, then.Cursor, err)
		}
	})
}

// After a recovery, new writes pass the revision of a cursor that has seen lost ones.
func TestCursorsAcrossARecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, op := newModel(t, protocol.Newest), kv.Range{Interval: allKeys}
		table := m.create(byFirstPart)
		key := m.fill(table, 1, 1)[0]
		kept, errKept := m.list(table, op, "")
		survivors := m.backup()
		m.fill(table, 1, 1)
		lost, errLost := m.list(table, op, "")
		m.must(errors.Join(errKept, errLost))
		m.keyspaces = survivors
		for name := range survivors {
			kv.Machine{}.Bump(m.rows(name), machine.Bump{By: 1000})
		}
		m.fill(table, 1, 1)
		m.splitAll(1)
		if got := changesIn(m.watched(table, allKeys, TableWatchOptions{Cursor: kept.Cursor}, func() {})); got != fmt.Sprint(map[string][]int{key: {2}}) {
			t.Errorf("a watch from before the loss sees %s", got)
		}
		if _, err := m.list(table, op, lost.Cursor); !errors.Is(err, ErrStaleCursor) {
			t.Errorf("a read at a lost position ends with %v", err)
		}
		for r, err := range table.Watch(t.Context(), allKeys, TableWatchOptions{Cursor: lost.Cursor}) {
			if !errors.Is(err, ErrStaleCursor) {
				t.Fatalf("a watch from a lost position gives %+v, %v", r, err)
			}
		}
		synctest.Wait() // the watch's other shards need their answers before the model stops
	})
}
