package twophase

import (
	"slices"
	"testing"
)

func TestPostponedWorkResumesWhenTheLastPinEnds(t *testing.T) {
	const lease = 7
	k := newKeyspace(t, "a")
	first, second := manifest(1, "a", "b"), manifest(2, "a", "b")
	k.Prepare(first, Part{Keys: []Key{writes("x")}, Leases: []int64{lease}}, true)
	k.Prepare(second, Part{Keys: []Key{writes("y")}, Leases: []int64{lease}}, true)
	if k.Postpone(lease+1, []byte("other")) || !k.Postpone(lease, []byte("resume")) {
		t.Fatal("the wrong lease is pinned")
	}
	if k.Cancel(first, alice); len(k.applied) > 0 {
		t.Errorf("%q is applied while a part pins the lease", k.applied)
	}
	if k.Cancel(second, alice); !slices.Equal(k.applied, []string{"resume"}) {
		t.Errorf("%q is applied after the last part", k.applied)
	}
}

// The parts overlap, so the pin's row is never deleted.
func TestBusyPinNamesOnlyItsHolders(t *testing.T) {
	const lease = 7
	k := newKeyspace(t, "a")
	k.Fair = true
	k.Prepare(manifest(0, "a", "b"), Part{Keys: []Key{reads("x")}, Leases: []int64{lease}}, true)
	for i := 1; i < 4; i++ {
		next := manifest(i, "a", "b")
		k.Prepare(next, Part{Keys: []Key{reads("x")}, Leases: []int64{lease}}, true)
		k.Cancel(manifest(i-1, "a", "b"), alice)
		if p := k.readPin(lease); p.holders != 1 || len(p.parts) != 1 || p.parts[0].tag != next.ID().tag() {
			t.Fatalf("with part %d as its only holder, the pin is %+v", i, p)
		}
	}
}
