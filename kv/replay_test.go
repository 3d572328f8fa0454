package kv_test

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// TestReplayRefuses what no store could have written, and what would leave no room for
// more.
func TestReplayRefuses(t *testing.T) {
	put := func(create, mod, version int64) kv.Replay {
		return kv.Replay{Events: []kv.Event{{KV: kv.KV{Key: []byte("k"), Create: create, Mod: mod, Version: version}}}, Revision: max(mod, 9)}
	}
	for _, op := range []kv.Replay{{Revision: 1<<62 + 1}, put(0, 2, 1), put(3, 2, 1), put(2, 2, 0), put(2, 1, 1), put(-1, -1, 1), {Revision: 0}} {
		store := &memRows{}
		if r := execute(t, store, op.Encode()); r.Code == kv.CodeOK || store.writes > 0 {
			t.Errorf("%+v: %v", op, r.Code)
		}
	}
}

// TestReplay writes a random history into another store, some revisions at a time: both
// tell the same of every revision.
func TestReplay(t *testing.T) {
	for seed := range testenv.Runs(20) {
		from, to := &memRows{}, &memRows{}
		g := &generator{Rand: rand.New(rand.NewPCG(seed, 7)), revision: 1, compacted: -1}
		for range 300 {
			op := g.simple(true)
			if p, ok := op.(kv.Put); ok && p.Lease != 0 {
				continue
			}
			g.revision = execute(t, from, op.Encode()).Revision
		}
		for next := int64(2); next <= g.revision; {
			upTo := min(next+g.Int64N(30), g.revision)
			changes := execute(t, from, kv.Changes{From: kv.Position{Revision: next}, To: upTo}.Encode()).Reply.(kv.ChangesReply)
			replay := kv.Replay{Events: changes.Events, Revision: upTo}.Encode()
			if r := execute(t, to, replay); r.Code != kv.CodeOK || r.Revision != upTo {
				t.Fatalf("seed %d: replaying %d to %d: %v, revision %d", seed, next, upTo, r.Code, r.Revision)
			}
			if r := execute(t, to, replay); len(changes.Events) > 0 && r.Code != kv.CodeOldRevision {
				t.Fatalf("seed %d: replaying again: %v", seed, r.Code)
			}
			next = upTo + 1
		}
		for revision := int64(1); revision <= g.revision; revision++ {
			read := kv.Range{Interval: everything, Revision: revision}.Encode()
			if a, b := execute(t, from, read), execute(t, to, read); !reflect.DeepEqual(a, b) {
				t.Fatalf("seed %d, revision %d:\n%+v\n%+v", seed, revision, a, b)
			}
		}
	}
}
