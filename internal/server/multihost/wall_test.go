package multihost

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
)

func TestAdvanceWallReachesEveryGroup(t *testing.T) {
	r := runningRig(t, 0, 0)
	r.round(func() {
		want := r.clock.wall + 5
		r.AdvanceWall(r.now, want)
		r.expect(r.clock.wall == want, "the control plane's time is %d, want %d", r.clock.wall, want)
		for group := range uint64(2) {
			got := r.Replica(group).Host.Plane().Env().Present
			r.expect(got == want, "group %d's time is %d, want %d", group, got, want)
		}
	})
}

func TestJumpDuringARoundReachesNoBatch(t *testing.T) {
	r := runningRig(t, 4)
	r.round(func() {
		want := r.clock.wall
		r.AdvanceWall(r.now, want+60_000)
		got := r.Replica(1).Host.Plane().Env().Present
		r.expect(got == want, "the group's time has moved by %d ms", got-want)
	})
}

// answerPolls has some keys answer the polls of node 4, with clocks that are some milliseconds behind.
func (r *rig) answerPolls(behind int64, from ...int) {
	r.sent = nil
	r.Replica(1).time.Suspect()
	for range 3 * second {
		r.answerPollsOnce(behind, from...)
	}
}

// answerPollsOnce is one round of answerPolls.
func (r *rig) answerPollsOnce(behind int64, from ...int) {
	sent := r.sent
	r.sent = nil
	r.round(func() {
		for _, x := range sent {
			p, _ := control.Decode(rigCluster, x.Frame)
			if _, asks := p.Body.(*control.GetVitals); asks {
				at := r.timekeeper.host - behind
				p.Body = &control.Clock{Host: at, Earliest: at, Latest: at}
				for _, id := range from {
					r.Receive(keyOf(id), p.Frame(rigCluster))
				}
			}
		}
	})
}

func TestClockFollowsOnlyMembers(t *testing.T) {
	r := runningRig(t, 4)
	r.answerPolls(5000, 5, 8, 9, clientID, strangerID)
	r.expect(r.Replica(1).Correction() == 0, "one member and some strangers have moved the clock")
	r.answerPolls(5000, 5, 6, 7)
	got := r.Replica(1).Correction()
	r.expect(got >= -5000 && got < -4900, "the correction is %d ms, want -5 s", got)
}

func TestLyingGroupCannotMisdateTheNodesOtherWork(t *testing.T) {
	const day = 24 * 3600 * 1000
	for _, behind := range []int64{day, -day} {
		r := runningRig(t, 4)
		r.answerPolls(behind, 5, 6, 7)
		r.expect(r.Replica(1).Correction() != 0, "the replica has not followed its group")
		r.expect(r.clock.wall == r.timekeeper.host, "sessions with other groups are dated %d ms ahead", r.clock.wall-r.timekeeper.host)
		r.expect(r.timekeeper.newClock(2).Correction() == 0, "a replica of another group inherits the false time")
	}
}

// Leases stand still until the group has heard this from a quorum, and nothing else need wake an idle member.
func TestMemberStatesAtOnceThatItsClockWasSetBack(t *testing.T) {
	g := newNoticeGroup(t)
	g.put()
	g.run(second / 2)
	r := g.members[slices.IndexFunc(g.members, func(m *noticeRig) bool { return m.id == 4 })]
	replica := r.Replica(1)
	stated := func() bool { return replica.speaker.said[replica.Host.Plane().State().ClockStatement().Subject] != nil }
	replica.time.Suspect()
	for end := r.now + 3*second; replica.Correction() == 0 && r.now < end; r.answerPollsOnce(3600_000, 5, 6, 7) {
		r.expect(!stated(), "the member states it before its clock has moved")
	}
	r.expect(stated(), "the member is silent after a correction of %d ms", replica.Correction())
}
