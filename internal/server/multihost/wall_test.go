package multihost

import "testing"

func TestAdvanceWallReachesEveryGroup(t *testing.T) {
	r := runningRig(t, 0, 0)
	r.round(func() {
		want := r.clock.wall + 5
		r.AdvanceWall(want)
		r.expect(r.clock.wall == want, "the control plane's time is %d, want %d", r.clock.wall, want)
		for group := range uint64(2) {
			got := r.Replica(group).Host.Plane().Env().Present
			r.expect(got == want, "group %d's time is %d, want %d", group, got, want)
		}
	})
}

func TestClockSetBackDuringARoundWakesTheControlPlane(t *testing.T) {
	r := runningRig(t, 4, 4)
	earlier := r.clock.wall - 60_000
	r.round(func() { r.AdvanceWall(earlier) })
	r.clock.alarm = never
	r.expect(!r.controlDue(), "the control plane is due for another reason")

	r.Begin(r.now+1, earlier+tickMillis, false)
	r.expect(r.controlDue(), "the next round does not notice that the clock was set back")
	r.End()
}
