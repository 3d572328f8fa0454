package conn

import (
	"testing"
	"testing/synctest"

	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/pbft"
)

func TestClockSlowsDownButKeepsDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const now = 1000
		sent, held := &Call{}, &Call{}
		r := &Router{began: sshagent.Now().Add(-now * Tick), loops: []*loop{{calls: map[uint64]*Call{1: sent}, held: []*Call{held}}}}
		for _, c := range []struct{ waited, sentLeft, heldLeft, want pbft.Ticks }{
			{7, 500, 500, 1},
			{40, 500, 500, 10},
			{900, 500, 500, maxClockPeriod},
			{900, 6, 500, 5},
			{900, 500, 4, 3},
			{900, 0, 500, 1},
		} {
			sent.deadline, held.deadline = now+c.sentLeft, now+c.heldLeft
			if got := r.clockPeriod(now - c.waited); got != c.want {
				t.Errorf("%+v: the period is %d ticks", c, got)
			}
		}
	})
}
