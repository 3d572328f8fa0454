package multihost

import (
	"crypto/sha256"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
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

func TestPagesDoNotOverlapOnSlowLinks(t *testing.T) {
	page := make([]byte, 64<<10)
	digest := sha256.Sum256(page)
	for name, x := range map[string]struct {
		fetches []message.Ticks
		frame   uint64 // ticks that one has taken to arrive
		want    bool
	}{
		"a fast link":               {[]message.Ticks{9}, 8, true},
		"a slow link":               {[]message.Ticks{84, 300}, 84, false},
		"a fast link that is long":  {[]message.Ticks{40}, 8, true},
		"a fast link that is full":  {[]message.Ticks{9, 40}, 40, true},
		"a source on the same node": {nil, 0, true},
	} {
		var c pageCache
		for _, took := range x.fetches {
			c.pages = map[wire.Digest]*wantedPage{digest: {retry: never}}
			c.take(page, took)
		}
		p := pageScheduler{env: &env{}, cache: c}
		if p.inflow.Observe(0, x.frame); p.mayOverlap(len(page)) != x.want {
			t.Errorf("%s: want overlap: %t", name, x.want)
		}
	}
}

func TestMemberKeepsOnlyThePagesThatItsGroupNeeds(t *testing.T) {
	r := runningRig(t, 5)
	replica := r.Replica(1)
	s := *replica.Host.Plane().State()
	s.Status.Move, s.Status.Phase = 1, directory.Receiving
	imported, next := wire.Digest{1}, wire.Digest{2}
	replica.pages.cache.pages = map[wire.Digest]*wantedPage{imported: {number: s.NextPage() - 1}, next: {number: s.NextPage()}}
	replica.pages.deliverablePages(&s, replica.Host.Plane().Env())
	r.expect(replica.pages.cache.pages[imported] == nil && replica.pages.cache.pages[next] != nil, "I7: the cache holds %v", replica.pages.cache.pages)
	s.Status.Phase = directory.Aborted
	replica.pages.deliverablePages(&s, replica.Host.Plane().Env())
	r.expect(len(replica.pages.cache.pages) == 0, "I7: pages outlive their move")
}

// One full disk may be a liar's claim. A source that is sealed serves nobody until the move ends.
func TestMemberWithRoomStopsAMoveThatFillsTheOthers(t *testing.T) {
	for _, x := range []struct {
		full   []int
		source directory.Status
		pages  int
	}{
		{[]int{4}, directory.Status{Number: 1, Move: 1}, 1},
		{[]int{4, 8, 9}, directory.Status{Number: 1, Move: 1}, 1},
		{[]int{4, 6}, directory.Status{Number: 1, Move: 1}, 0},
		{[]int{4, 6}, directory.Status{Number: 1, Move: 1, Phase: directory.Sealed}, 1},
	} {
		r := runningRig(t, 5)
		for _, id := range x.full {
			r.edit.SetDisk(id, directory.Disk{Level: directory.Full})
		}
		r.announce()
		replica := r.Replica(1)
		for _, id := range []int{8, 9} {
			replica.pages.claims.add(r.source.Groups[2], keyOf(id), &control.Progress{Status: x.source, Digests: []wire.Digest{{1}}})
		}
		s := *replica.Host.Plane().State()
		s.Status.Move, s.Status.Phase = 1, directory.Receiving
		s.Orders.Move = directory.Move{Number: 1, Source: 2, Target: 1}
		got := len(replica.pages.knownPages(&s))
		r.expect(got == x.pages, "with nodes %v full and the source in phase %v, it states %d pages", x.full, x.source.Phase, got)
	}
}

// A member's own seat of the source takes 2 s for each page. It stays only if the others do too.
func TestHolderThatTricklesInTimeIsAvoided(t *testing.T) {
	const slow, pages = 200, 20
	page := make([]byte, 64<<10)
	for others, want := range map[message.Ticks]int{2: 1, slow: pages - 2} {
		var c pageCache
		now, asked := message.Ticks(1), 0
		for range pages {
			seat, _ := c.choose(c.withoutSlow(0b1111, 4, now), 0, 4)
			c.pages = map[wire.Digest]*wantedPage{sha256.Sum256(page): {seat: seat, asked: now, retry: never}}
			if seat == 0 {
				now, asked = now+slow, asked+1
			} else {
				now += others
			}
			c.take(page, now)
		}
		if asked != want {
			t.Errorf("if the others take %d ticks, seat 0 is asked %d times, want %d", others, asked, want)
		}
	}
}

// secondSeat returns the scheduler of seat 1 in a group of four.
func secondSeat() *pageScheduler {
	p := &pageScheduler{env: &env{}, groupSeat: &groupSeat{}, speaker: &speaker{}, copies: &flow.Copies{}}
	p.key, p.Config = auth.PublicKey{1}, &message.Config{Members: []auth.PublicKey{{0}, {1}, {2}, {3}}}
	p.dir = &directory.Copy{Snapshot: &directory.Snapshot{Policy: &directory.Policy{}}}
	return p
}

// awaitTurn returns how long the member waits before it submits the page that its group needs.
func (p *pageScheduler) awaitTurn(page uint64, authors quorum.Set) message.Ticks {
	p.cache.turns.next, p.cache.turns.nextAt = page, p.clock.now
	for !p.hasTurn(&control.Statement{Number: page}, authors, 64<<10) {
		p.clock.now++
	}
	return p.clock.now - p.cache.turns.nextAt
}

// Seat 0 states each of its pages and never submits it. Seat 1 waits for it less and less often.
func TestMemberThatWithholdsPagesIsSkipped(t *testing.T) {
	p := secondSeat()
	var awaited []uint64
	for page := uint64(4); page < 800; page += 4 {
		if p.awaitTurn(page, 0b1111) > 0 {
			awaited = append(awaited, page)
		}
	}
	if want := []uint64{4, 8, 44, 112, 244, 504, 764}; !slices.Equal(awaited, want) {
		t.Errorf("it waited for the pages %d, want %d", awaited, want)
	}
}

// Seat 0 is down. Seat 1 waits for it once, and not for each of its pages.
func TestMemberThatIsDownDelaysOnePage(t *testing.T) {
	p := secondSeat()
	for page := uint64(4); page <= 16; page += 4 {
		if waited := p.awaitTurn(page, 0b1110); (waited > 0) != (page == 4) {
			t.Errorf("page %d waits for %d ticks", page, waited)
		}
	}
}

func TestUnansweredFetchBacksOffAndGoesToAnotherSeat(t *testing.T) {
	r, page := runningRig(t, 5), wire.Digest{1}
	p := &r.Replica(1).pages
	for _, id := range []int{8, 9} {
		p.claims.add(r.source.Groups[2], keyOf(id), &control.Progress{Status: directory.Status{Number: 1, Move: 1}, Digests: []wire.Digest{page}})
	}
	s := *p.Host.Plane().State()
	s.Status.Move, s.Status.Phase, s.Orders.Move = 1, directory.Receiving, directory.Move{Number: 1, Source: 2, Target: 1}
	var seats []int
	var waits []message.Ticks
	for range 2 {
		p.page(&s, &control.Statement{Number: s.NextPage(), Digest: page}, 0)
		w := p.cache.pages[page]
		seats, waits, p.clock.now = append(seats, w.seat), append(waits, w.retry-w.asked), w.retry
	}
	r.expect(slices.Equal(seats, []int{0, 1}) && waits[1] > waits[0] && p.cache.silent.Has(0), "the seats %v are asked, and awaited for %v ticks", seats, waits)
}
