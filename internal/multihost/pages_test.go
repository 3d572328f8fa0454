package multihost

import (
	"testing"

	"github.com/tagma-db/tagma/internal/control"
	"github.com/tagma-db/tagma/internal/directory"
	"github.com/tagma-db/tagma/wire"
)

func TestOnlyMembersThatAnnounceAPageHoldIt(t *testing.T) {
	r, page, c := newRig(t, 0), wire.Digest{7}, claims{}
	g := r.source.Groups[1]
	for seat, digests := range [][]wire.Digest{{{1}}, {{1}, page}, {{1}, {8}}, {{1}, page, {9}}} {
		c.add(g, keyOf(4+seat), &control.Progress{Status: directory.Status{Move: 1}, Pages: 1, Digests: digests})
	}
	r.expect(c.holders(g, 1, 3, page) == 0b1010, "seats %04b hold the page", c.holders(g, 1, 3, page))
}

func TestSilentHoldersAreAskedLast(t *testing.T) {
	const holders = 0b1011
	var c pageCache
	for i, want := range []int{3, 0, 1, 3} {
		seat, ok := c.choose(holders, 2, 4)
		if !ok || seat != want {
			t.Fatalf("fetch %d goes to seat %d, want %d", i, seat, want)
		}
		c.timedOut(seat)
	}
	if _, ok := c.choose(0, 2, 4); ok {
		t.Error("a page without a holder is fetched")
	}
}
