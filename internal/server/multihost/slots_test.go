package multihost

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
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
