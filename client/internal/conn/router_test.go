package conn

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
)

func TestClockSlowsDownButKeepsDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const now = 1000
		sent, held := &Call{}, &Call{}
		r := &Router{began: sshagent.Now().Add(-now * Tick), active: []*loop{{calls: map[uint64]*Call{1: sent}, held: []*Call{held}}}}
		for _, c := range []struct{ waited, sentLeft, heldLeft, want message.Ticks }{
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

// The ticks of a thousand clients would use up the CPU time that their readers are waiting for.
func TestRouterDoesNotTickDuringAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Router{began: sshagent.Now(), inbox: transport.NewInbox(0), wake: make(chan struct{}, 1)}
		ticker := time.NewTicker(Tick)
		defer ticker.Stop()
		expect := func(want waking, after time.Duration) {
			t.Helper()
			began := time.Now()
			if got := r.sleep(ticker.C, nil, nil, r.now()); got != want || time.Since(began) != after {
				t.Errorf("the router wakes by %d after %v, want by %d after %v", got, time.Since(began), want, after)
			}
		}
		expect(byClock, Tick)
		r.stalls.begin()
		time.AfterFunc(time.Second, func() { tell(r.wake) })
		time.AfterFunc(3*time.Second, r.stalls.end)
		expect(byInput, time.Second)
		expect(byClock, 2*time.Second) // its clock has stood still since the input
	})
}
