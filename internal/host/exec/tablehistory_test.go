package exec

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/kv"
)

const historyQuota = 64 << 10

// fillWithHistory overwrites one key in each second until the quota refuses that.
func (x *table) fillWithHistory() {
	x.t.Helper()
	for puts := 0; ; puts++ {
		x.wall += 1000
		if _, answered := x.try(x.root, kv.Put{Key: []byte("k"), Value: make([]byte, 1<<10)}); !answered {
			return
		}
		if puts > historyQuota>>10 {
			x.t.Fatalf("after %d puts, the history has %d bytes and has not reached the quota", puts, x.bytes(x.root))
		}
	}
}

func newFullTable(t *testing.T) *table {
	x := newTable(t, 0, 0)
	x.Sessions.Expiry *= 100
	x.Control().Policy.Settings.QuotaBytes = historyQuota
	x.expect(kv.CodeOK, x.root, kv.SetRetention{Millis: kv.AllHistory})
	x.fillWithHistory()
	return x
}

// The operations that a quota does not refuse must not add a row in each second.
func TestLongHistoryCannotExceedTheQuota(t *testing.T) {
	for name, draw := range map[string]func(revision, second int64) kv.Op{
		"skips": func(revision, _ int64) kv.Op { return kv.Skip{Revision: revision + 1} },
		"periods": func(_, second int64) kv.Op {
			return kv.SetRetention{Millis: kv.AllHistory - second%3, Stream: second%2 == 0}
		},
		"deletes": func(_, _ int64) kv.Op { return kv.DeleteRange{Interval: kv.Prefix([]byte("k"))} },
	} {
		t.Run(name, func(t *testing.T) {
			x := newFullTable(t)
			full := x.bytes(x.root)
			for second := range int64(300) {
				x.wall += 1000
				x.try(x.root, draw(int64(x.version(x.root)), second))
			}
			if grown := x.bytes(x.root) - full; grown > 256 {
				t.Errorf("the shard has grown by %d bytes beyond its quota", grown)
			}
		})
	}
}

func TestShorterHistoryRelievesAFullShard(t *testing.T) {
	x := newFullTable(t)
	x.wall += 3000
	x.expect(kv.CodeOK, x.root, kv.SetRetention{Millis: 2000})
	x.finish()
	if size := x.bytes(x.root); size > 2<<10 {
		t.Errorf("one key and no history take %d bytes", size)
	}
	x.expect(kv.CodeOK, x.root, kv.Put{Key: []byte("k")})
}

func TestLongHistoryOfAnIdleShardTakesNoSlots(t *testing.T) {
	const period = 1000 * 3_600_000
	x := newTable(t, 0, 0)
	x.expect(kv.CodeOK, x.root, kv.SetRetention{Millis: period})
	x.expect(kv.CodeOK, x.root, kv.Put{Key: []byte("k")})
	if wait := x.firstDue(rowDueAt) - x.wall; wait < period || wait > period+1000 {
		t.Errorf("a shard with a period of %d ms asks for a slot after %d ms", int64(period), wait)
	}
}

func TestHalvesOfAShardKeepItsPeriods(t *testing.T) {
	x, want := newTable(t, 200, 100), kv.RetentionReply{Millis: 5000, StreamMillis: 86_400_000}
	x.expect(kv.CodeOK, x.root, kv.SetRetention{Millis: want.StreamMillis, Stream: true})
	x.order(directory.SplitShard{Levels: 2})
	x.midCopy()
	x.expect(kv.CodeOK, x.root, kv.SetRetention{Millis: want.Millis})
	x.finish()
	var got []kv.Reply
	for _, leaf := range x.leaves(x.root) {
		got = append(got, x.expect(kv.CodeOK, leaf, kv.InShard{Op: kv.GetRetention{}}).Reply)
	}
	if fmt.Sprint(got) != fmt.Sprint([]kv.Reply{want, want, want, want}) {
		t.Errorf("the leaves have %v, want %v", got, want)
	}
}

func TestHistoryCanBeShortenedAtASharedQuota(t *testing.T) {
	x := newTable(t, 50, 1000)
	x.expect(kv.CodeOK, x.root, kv.SetRetention{Millis: kv.AllHistory})
	x.expect(kv.CodeOK, x.root, kv.DeleteRange{Interval: kv.Prefix([]byte("key"))})
	x.Control().Policy.Quotas = directory.Quotas{{Pattern: "k/tables/t/*", Bytes: 1, Reached: true}}
	x.wall += 3000
	x.expect(kv.CodeOK, x.root, kv.SetRetention{Millis: kv.MinHistory})
	x.finish()
	const clientKeys = 50 * len(kv.WriterKey{}) // in the tombstones, which stay because they have the compacted revision
	if size := x.bytes(x.root); int(size) > 4200+clientKeys {
		t.Errorf("50 deleted keys still take %d bytes", size)
	}
}
