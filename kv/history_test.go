package kv_test

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// historyRows is a shard under a table-history that a test may change.
type historyRows struct {
	versioned
	period int64
}

func (r *historyRows) History() int64 { return r.period }

func TestShardFollowsAChangedHistoryWithoutAWrite(t *testing.T) {
	const second, minute, hour = 1000, 60_000, 3_600_000
	const start, never = 10 * hour, 0
	for name, c := range map[string]struct {
		version  int
		from, to int64
		refused  bool  // a write is refused after the change, so that the replica calls Due
		want     int64 // when all history is compacted
	}{
		"lowered at a quota":         {protocol.V7, hour, 2 * second, true, 4 * second},
		"lowered in an idle shard":   {protocol.V7, hour, 2 * second, false, minute + 2*second},
		"lowered from for ever":      {protocol.V7, 0, 2 * second, true, 2 * second},
		"unchanged":                  {protocol.V7, hour, hour, true, 2 * hour},
		"raised":                     {protocol.V7, 2 * second, hour, true, 2 * hour},
		"raised to for ever":         {protocol.V7, hour, 0, true, never},
		"lowered under version 6":    {protocol.V6, hour, 2 * second, true, hour + 2*second},
		"from for ever in version 6": {protocol.V6, 0, 2 * second, true, never},
	} {
		m, rows, now := kv.Machine{}, &historyRows{versioned{protocol: c.version}, c.from}, int64(start)
		header := shard.Header{Table: shard.Table{Home: "k/tables/t/", ID: "abcdefghijkl", Roots: 1}}
		ask := func(op kv.Op) kv.Result {
			r, err := kv.DecodeResult(m.Execute(rows, machine.Call{Keyspace: []byte(header.RootNames()[0]), Op: op.Encode(), Time: now, Protocol: c.version}))
			if err != nil {
				t.Fatal(err)
			}
			return r
		}
		ask(kv.InitShard{Header: header.Encode()})
		if due := m.Due(rows); due != 0 {
			t.Errorf("%s: an empty shard is due at %d", name, due)
		}
		var revision int64
		for range 5 {
			revision = ask(kv.Put{Key: []byte("k")}).Revision
		}
		due := m.Due(rows)
		rows.period = c.to
		if c.refused {
			due = m.Due(rows)
		}
		var compactedAfter int64
		for slots := 0; due != 0; slots++ {
			if slots > 2*hour/minute+2 {
				t.Fatalf("%s: the shard does not come to rest", name)
			}
			now = max(now, due)
			m.Expire(rows, now)
			due = m.Due(rows)
			if compactedAfter == 0 && ask(kv.Range{Interval: everything, Revision: revision - 1}).Code == kv.CodeCompacted {
				compactedAfter = now - start
			}
		}
		if compactedAfter != c.want {
			t.Errorf("%s: the history is compacted after %d ms, want %d", name, compactedAfter, c.want)
		}
	}
}

// noteReads counts the reads of a shard's note.
type noteReads struct {
	historyRows
	count int
}

func (r *noteReads) Get(key []byte) ([]byte, bool) {
	if string(key) == "\x41" {
		r.count++
	}
	return r.historyRows.Get(key)
}

// A read has a cost, which decides where a batch ends, so replicas of all releases must make the same ones.
func TestCompactionOfAShardCostsWhatItDidInVersion6(t *testing.T) {
	const start, period = 1000, 2000
	m, rows := kv.Machine{}, &noteReads{historyRows: historyRows{versioned{protocol: protocol.V6}, period}}
	header := shard.Header{Table: shard.Table{Home: "k/tables/t/", ID: "abcdefghijkl", Roots: 1}}
	for _, op := range []kv.Op{kv.InitShard{Header: header.Encode()}, kv.Put{Key: []byte("k")}, kv.Put{Key: []byte("k")}} {
		m.Execute(rows, machine.Call{Keyspace: []byte(header.RootNames()[0]), Op: op.Encode(), Time: start, Protocol: protocol.V6})
	}
	for periods, want := range []int{1, 2, 1, 1} { // the first compaction leaves history, and so takes a new note
		rows.count = 0
		if m.Expire(rows, start+int64(periods)*period); rows.count != want {
			t.Errorf("after %d periods, Expire reads the note %d times, want %d", periods, rows.count, want)
		}
	}
}

func TestIdleShardCompactsPastItsTombstones(t *testing.T) {
	const start, period = 1_000_000, 2000
	deleteAll := kv.DeleteRange{Interval: everything}
	for name, c := range map[string]struct {
		version  int
		last     kv.Op
		upgraded bool  // it first comes to rest under version 7
		skipped  int64 // revisions
		rows     int   // of versions and changes that remain
	}{
		"delete":             {protocol.V8, deleteAll, false, 1, 0},
		"put":                {protocol.V8, kv.Put{Key: []byte("k")}, false, 0, 2},
		"version 7":          {protocol.V7, deleteAll, false, 0, 2},
		"before the upgrade": {protocol.V7, deleteAll, true, 1, 0},
	} {
		m, rows, now := kv.Machine{}, &historyRows{versioned{protocol: c.version}, period}, int64(start)
		header := shard.Header{Table: shard.Table{Home: "k/tables/t/", ID: "abcdefghijkl", Roots: 1}}
		for _, op := range []kv.Op{kv.InitShard{Header: header.Encode()}, kv.Put{Key: []byte("k")}, c.last} {
			m.Execute(rows, machine.Call{Keyspace: []byte(header.RootNames()[0]), Op: op.Encode(), Time: now, Protocol: c.version})
		}
		last, presentAt := int64(m.Version(rows)), now
		rest := func() {
			for slots := 0; m.Due(rows) != 0; slots++ {
				if slots > 10 {
					t.Fatalf("%s: the shard does not come to rest", name)
				}
				if now = max(now, m.Due(rows)); int64(m.Version(rows)) == last {
					presentAt = now
				}
				m.Expire(rows, now)
				if now < presentAt+period && rows.do(t, kv.Range{Interval: everything, Revision: last}).Code != kv.CodeOK {
					t.Fatalf("%s: a snapshot lasts for only %d ms", name, now-presentAt)
				}
			}
		}
		if rest(); c.upgraded {
			rows.protocol = protocol.V8
			rest()
		}
		skipped, left := int64(m.Version(rows))-last, len(rows.between([]byte{tagVersion}, []byte{tagVersion + 2}))
		if skipped != c.skipped || left != c.rows {
			t.Errorf("%s: %d revisions are skipped and %d rows remain, want %d and %d", name, skipped, left, c.skipped, c.rows)
		}
	}
}
