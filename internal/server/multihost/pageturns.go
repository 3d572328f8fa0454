package multihost

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// pageTurns is what a member of a move's target knows of the others' turns. Page p belongs
// to seat p mod n, which fetches it from the same seat of the source and submits it. Every
// link then carries at most one copy of the move in each direction.
type pageTurns struct {
	next   uint64        // the page that the group needs
	nextAt message.Ticks // since when
	absent quorum.Set    // seats that have not stated a page in time, nor any since

	late    uint64 // the last page that the seat before this one stated, and did not submit in time
	skipped uint64 // for so many pages after it that seat gets no time
}

// Bounds of pageTurns.skipped.
const minSkipped, maxSkipped = 32, 256

// noteLate notes that this member takes over a page that the seat before it has stated. One such page can be an
// accident. From the second on it takes over at once for a while, which doubles each time.
func (t *pageTurns) noteLate(page uint64) {
	if t.late != 0 && page-t.late <= t.skipped+minSkipped {
		t.skipped = flow.Backoff(t.skipped, minSkipped, maxSkipped)
	} else {
		t.skipped = 0
	}
	t.late = page
}

// pagesByTurns returns the pages of this member, and of those before it that are late.
func (p *pageScheduler) pagesByTurns(s *group.State, e *group.Env) (ready []control.Statement) {
	t, taken := &p.cache.turns, 0
	if t.next != s.NextPage() {
		t.next, t.nextAt = s.NextPage(), p.clock.now
	}
	for _, st := range p.knownPages(s) {
		standing := s.Standing(e, &st)
		var authors quorum.Set
		for seat, key := range p.Config.Members {
			if slices.Contains(standing.Authors, key) {
				authors.Add(seat)
			}
		}
		// By the time a page is agreed, the source's correct members have announced it too.
		if t.absent &^= authors; !standing.Agreed || taken == pagesAhead || !p.hasTurn(&st, authors, int(s.Policy.Settings.PageBytes)) {
			continue
		}
		taken++
		st.Value = p.page(s, &st, seatOf(&st, len(p.dir.Group(s.Orders.Move.Source).Seats.Nodes)))
		if st.Value != nil && (st.Number == t.next || p.mayOverlap(int(s.Policy.Settings.PageBytes))) && p.maySubmit(s, int(st.Number-t.next), len(st.Value)) && p.speaker.valueDue(&p.clock, p.Host, &st) {
			ready = append(ready, st)
			p.submitted(st.Number, len(st.Value))
		}
	}
	return ready
}

// slowPage is how long a page may take on a free link if pages are to share links.
const slowPage = second / 4

// mayOverlap reports whether a page may be sent beside others, if the setting allows pages of so many bytes.
// It ignores the page's own size: the source enlarges pages that overlap until they fill the link.
// On a slow link the members would get each of them seconds apart, and one that is behind would blame the primary.
// Fetches alone are also slow on a fast link that is long, and frames alone on one that is shared.
func (p *pageScheduler) mayOverlap(size int) bool {
	return p.cache.fastest*message.Ticks(size)>>20 <= slowPage || message.Ticks(p.inflow.Skew(uint64(p.clock.now), size)) <= 2*slowPage
}

func seatOf(page *control.Statement, seats int) int { return int(page.Number % uint64(seats)) }

// hasTurn reports whether this member should submit an agreed page: it owns the page, or the
// seats from the owner's up to its own have had their time. One that has not stated the page is
// probably down, and gets only the time to do that. One that has may be holding the page back
// for its clients or the copy rate, so its time begins when the group needs the page.
func (p *pageScheduler) hasTurn(st *control.Statement, authors quorum.Set, size int) bool {
	t, seats, u := &p.cache.turns, len(p.Config.Members), p.speaker.utterance(st)
	u.agreedAt = cmp.Or(u.agreedAt, p.clock.now+1)
	var before quorum.Set
	for seat := seatOf(st, seats); p.Config.Members[seat] != p.key; seat = (seat + 1) % seats {
		before.Add(seat)
	}
	toState := turnLength + p.load.cpuDelay(&p.clock) + message.Ticks(p.inflow.Skew(uint64(p.clock.now), size))
	at := u.agreedAt - 1 + message.Ticks((before&^authors&^t.absent).Len())*toState
	present := before & authors
	follows := present != 0 && before.Len() == 1
	if follows && st.Number > t.late && st.Number <= t.late+t.skipped {
		return true
	}
	if present != 0 {
		at = max(at, t.nextAt) + message.Ticks(present.Len())*(turnLength+p.load.cpuDelay(&p.clock)+p.pageTime(size)+message.Ticks(flow.Transit(size)))
		if st.Number != t.next || p.clock.now >= at && p.stillArriving(at, size) {
			return false
		}
	}
	if !p.clock.reached(at) {
		return false
	}
	if follows && st.Number > t.late {
		t.noteLate(st.Number)
	}
	t.absent |= before &^ authors
	return true
}
