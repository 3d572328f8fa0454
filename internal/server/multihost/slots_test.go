package multihost

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

func (g *noticeGroup) slots() uint64 { return g.Replica(1).Host.Plane().Env().Seq }

func (g *noticeGroup) open() bool { return g.Replica(1).Host.Plane().Ledger(here).Agenda().Open }

// newCoordinatorGroup is newNoticeGroup with the roles of the keyspaces exchanged.
func newCoordinatorGroup(t *testing.T) *noticeGroup {
	g := newNoticeGroup(t)
	slices.Reverse(g.manifest.Parts)
	return g
}

func TestStatementsOfANoticeShareASlot(t *testing.T) {
	g := newNoticeGroup(t)
	for _, urgent := range []bool{false, true} {
		for first := range 2 {
			before := g.slots()
			g.begin()
			g.notify(twophase.CommitThen, urgent, first)
			g.run(2)
			g.notify(twophase.CommitThen, urgent, 1-first, 2, 3)
			took := g.untilUnlocked()
			g.run(second)
			g.expect(g.slots()-before == 2 && took < lingerFor, "urgent %t, turn %d first: a part and its decision take %d slots and %d ticks", urgent, first, g.slots()-before, took)
		}
	}
}

func TestLastStatementOfANoticeDoesNotLinger(t *testing.T) {
	g := newNoticeGroup(t)
	g.begin()
	g.notify(twophase.CommitThen, false, 0)
	g.run(2 * lingerFor)
	g.notify(twophase.CommitThen, false, 1)
	took := g.untilUnlocked()
	g.expect(took < lingerFor, "the lock lasts %d ticks although the other statement was ordered before", took)
}

func TestFinishedAfterACommitWaitsForAnotherNotice(t *testing.T) {
	const count = 5
	g := newCoordinatorGroup(t)
	before := g.slots()
	for range count {
		g.begin()
		g.notify(twophase.VoteThen, false, 0, 1, 2, 3)
		g.untilUnlocked()
		g.notify(twophase.Finished, false, 0, 1, 2, 3)
		g.run(2 * second)
	}
	g.expect(g.slots()-before == 2*count && g.repeated == 0, "%d transactions take %d slots at their coordinator, and %d repetitions", count, g.slots()-before, g.repeated)
	g.run(deferFor)
	g.expect(!g.open() && g.slots()-before == 2*count+1, "I22: after %d slots, the last record is open: %t", g.slots()-before, g.open())
	for _, r := range g.members {
		g.expect(r.Replica(1).notices.due() == never, "I10: node %d still has a timer", r.id)
	}

	g.begin()
	g.notify(twophase.VoteThen, false, 0, 1, 2, 3)
	g.untilUnlocked()
	g.notify(twophase.Finished, false, 2, 3)
	g.run(generationLength)
	g.expect(!g.open(), "I22: the members that stand by never state Finished")
}

// A longer Notify would be malformed, and all its notices would be lost.
func TestDeferredNoticesBeyondOneNotifyGoIntoTheNext(t *testing.T) {
	r := newNoticeRig(t, here, there)
	r.manifest.Parts = r.manifest.Parts[:1]
	for i := 0; len(r.manifest.Parts) < twophase.NarrowParts; i++ {
		if name := fmt.Append(nil, "k", i); upperHalf.Has(directory.Position(name)) {
			r.manifest.Parts = append(r.manifest.Parts, twophase.Member{Keyspace: string(name)})
		}
	}
	notices := func(kind twophase.Kind) (all []twophase.Notice) {
		for _, p := range r.manifest.Parts[1:] {
			all = append(all, twophase.Notice{Link: twophase.Link{ID: r.manifest.ID(), From: p.Keyspace, To: here}, Kind: kind})
		}
		return all
	}
	confirm := func(all []twophase.Notice) {
		for list := range slices.Chunk(all, control.MaxNotices) {
			r.tell(8, 1, &control.Notices{Sender: 2, List: list})
			r.tell(9, 1, &control.Notices{Sender: 2, List: list})
		}
		r.settle()
	}
	var finished []twophase.Notice
	for len(finished) <= control.MaxNotices {
		r.manifest.Deadline = r.clock.wall + 9000
		r.prepare()
		confirm(notices(twophase.VoteThen))
		finished = append(finished, notices(twophase.Finished)...)
	}
	confirm(finished)
	deferred := len(r.Replica(1).notices.stating.deferred)
	r.expect(deferred == len(finished), "%d of %d notices are deferred", deferred, len(finished))
	r.now += deferFor
	r.settle()
	r.expect(!r.Replica(1).Host.Plane().Ledger(here).Agenda().Open, "I22: a record is open after %d deferred notices", deferred)
}

func TestFinishedThatEndsALockIsNotDeferred(t *testing.T) {
	g := newCoordinatorGroup(t)
	g.begin()
	g.notify(twophase.Finished, false, 0, 1, 2, 3)
	took := g.untilUnlocked()
	g.expect(took < lingerFor, "I22: the lock lasts %d ticks", took)
}

func TestLongestListsOfStatementsMeet(t *testing.T) {
	list := make([]twophase.Notice, control.MaxNotices)
	for n := range list {
		binary.BigEndian.PutUint64(list[n].Hash[:], uint64(n))
	}
	var r recentStatements
	if got := []int{r.add(list, 0), r.add(list, 0), r.add(list, 1)}; !slices.Equal(got, []int{1, 1, 2}) {
		t.Errorf("the same member twice and then another count as %v members", got)
	}
}
