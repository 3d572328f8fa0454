package readindex

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/changes"
)

func always(s State) Inspect { return func([]byte) (State, bool) { return s, true } }

func at(revision int64) State { return State{Head: changes.Head{Revision: revision}} }

func write(x *Index, slot uint64, inspect Inspect) {
	x.Wrote(wire.Digest{})
	x.EndSlot(slot, inspect)
}

func TestThePastIsReadableUnlessLockedOrCompacted(t *testing.T) {
	var x Index
	h := x.Use(nil, wire.Digest{}, 38, always(at(6)))
	write(&x, 40, always(at(7)))
	write(&x, 43, always(State{Head: changes.Head{Revision: 7}, Locked: true}))
	write(&x, 44, always(State{Head: changes.Head{Revision: 10, Compacted: 7}}))
	for slot, want := range map[uint64]int64{37: 0, 39: 0, 40: 7, 42: 7, 43: 0, 44: 10, 50: 10} {
		if got, ok := h.RevisionAfter(slot); ok != (want != 0) || (ok && got != want) {
			t.Errorf("after slot %d: revision %d, %v; want %d", slot, got, ok, want)
		}
	}
}

func TestAHistoryEndsWithItsCounts(t *testing.T) {
	for name, inspect := range map[string]Inspect{
		"not served":     func([]byte) (State, bool) { return at(8), false },
		"new rules":      always(State{Head: changes.Head{Revision: 8, Rules: changes.Rules{Number: 1}}}),
		"lower revision": always(at(1)),
	} {
		var x Index
		counts := []Count{{Revision: 7, Keys: 100}}
		old := x.Use(nil, wire.Digest{}, 40, always(at(7)))
		x.Learn(old, counts)
		write(&x, 41, inspect)
		h := x.Use(nil, wire.Digest{}, 42, always(at(9)))
		x.Learn(old, counts) // by a worker that began before
		if _, ok := h.RevisionAfter(40); ok || len(h.Counts()) > 0 || x.Bytes() != h.size() {
			t.Errorf("%s: the past is readable: %v, with the counts %v in %d bytes", name, ok, h.Counts(), x.Bytes())
		}
	}
}

// One client's many keyspaces and ranges do not displace a keyspace that is in use [I7].
func TestTheIndexIsBounded(t *testing.T) {
	var x Index
	busy := x.Use(nil, wire.Digest{}, 0, always(at(1)))
	for i := range uint64(10_000) {
		x.Use(nil, wire.Digest{1, byte(i), byte(i >> 8)}, i, always(at(1)))
		x.Learn(busy, []Count{{Key: fmt.Sprint(i), Keys: 100}})
		write(&x, i+1, always(at(int64(i+2))))
		if x.Use(nil, wire.Digest{}, i+1, nil) != busy || x.Bytes() > MaxBytes || len(busy.counts) > maxCounts || len(busy.moments) > maxMoments {
			t.Fatalf("%d bytes, %d counts and %d moments", x.Bytes(), len(busy.counts), len(busy.moments))
		}
	}
	write(&x, 10_000+idleSlots, always(at(20_000)))
	if x.histories[wire.Digest{}] != nil {
		t.Error("a keyspace that nobody reads keeps its history")
	}
}
