package multihost

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

func TestFenceNeedsAWeakQuorumOfSenders(t *testing.T) {
	for senders := 1; senders <= 2; senders++ {
		r := newNoticeRig(t, there, here)
		for i := range senders {
			r.say(8+i, 2, twophase.Fence, false)
		}
		told := slices.Contains(r.told(8, false), twophase.Fenced)
		r.prepare()
		r.expect(told == (senders == 2) && r.locked() != told, "I20: after %d senders, it has said Fenced: %t, and accepts the part: %t", senders, told, r.locked())
	}
}

func TestGroupBeforeProtocol4TakesAnUrgeAsAVote(t *testing.T) {
	f := rigFounding(4)
	f.Policy.Protocol = protocol.V3
	r := noticeMember(t, 4, f, here, there)
	r.expect(!r.Replica(1).Host.Plane().Ledger(here).Fair, "the group has protocol 4")
	r.say(8, 2, twophase.UrgeElse, false)
	r.say(9, 2, twophase.UrgeElse, false)
	r.prepare()
	r.settle()
	r.expect(slices.Equal(r.told(8, false), []twophase.Kind{twophase.CommitElse}), "the coordinator has sent %v", r.told(8, false))
}

func TestAGroupIsAskedAboutOneMissingPart(t *testing.T) {
	for kind, want := range map[twophase.Kind]int{twophase.Fence: 2, twophase.Ask: 4, twophase.Abort: 6} {
		var list []twophase.Notice
		for i := range int64(6) { // two transactions, of which the first is past its deadline
			list = appendNotice(list, twophase.Notice{Link: twophase.Link{ID: twophase.ID{Deadline: i / 3}}, Kind: kind}, 1)
		}
		if len(list) != want {
			t.Errorf("%d notices of kind %d are sent; want %d", len(list), kind, want)
		}
	}
}
