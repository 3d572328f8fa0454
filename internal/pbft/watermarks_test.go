package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Replica 3 votes for no slot, and keeps its checkpoints from one replica. Replica 2 signs none, because
// it has the certificate before its own root. That costs neither the view nor much time [I9].
func TestWithheldCheckpointsStallNobody(t *testing.T) {
	run := func(victim int) int {
		g := newTimed(t)
		p := g.cfg.Params
		p.Interval, p.Log, p.Window, p.BatchCount = 4, 8, 8, 1
		g.disk = func(int) int { return 50 }
		for id := range g.all {
			r := g.replica(id, &p)
			r.judge, g.all[id] = once{r}, r
			r.EnableAnnouncements()
		}
		g.link = func(from, to int, kind message.Kind) int {
			switch {
			case from == 3 && (kind != message.KindCheckpoint || to == victim):
				return 1 << 30
			case kind == message.KindCheckpoint && to == 1: // proposals overtake them
				return 10
			}
			return 2
		}
		g.withholds = func(id int, in Input) bool {
			root, ok := in.(Rooted)
			if late := ok && id == 2 && !g.all[2].checkpoints.covers(root.Seq); !late {
				return false
			}
			g.after(10, func() { g.step(id, in) })
			return true
		}
		done := g.run(10, 2)
		for id, r := range g.all[:3] {
			if r.view != 0 {
				t.Errorf("I9: checkpoints are kept from replica %d, and replica %d is in view %d", victim, id, r.view)
			}
		}
		return done
	}
	for victim := range 2 {
		if done := run(victim); done < 600 { // the disks allow for 800
			t.Errorf("I9: checkpoints are kept from replica %d: %d requests in 2 s", victim, done)
		}
	}
}

func TestEarlyVotesAreBounded(t *testing.T) {
	c := newCongested(t)
	vote := c.signed(message.KindPrepare, 2, message.Encode(message.Vote{Seq: c.r.log.high() + 1, Digest: c.batchNaming().Digest()}))
	for _, from := range []int{3, 2} {
		for range 2 * c.r.maxEarlyVotes() {
			c.give(from, vote)
		}
	}
	if own, relayed := len(c.r.watermarks.early[2]), len(c.r.watermarks.early[3]); own != c.r.maxEarlyVotes() || relayed != 0 {
		t.Errorf("I7: %d early votes are kept from their author, and %d from another replica", own, relayed)
	}
}
