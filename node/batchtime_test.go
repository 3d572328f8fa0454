package node

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tagma-db/tagma/kv"
)

// A busy machine can suspend a round between its start and its frames.
func TestLeaseGrantedInAStalledRoundKeepsItsTTL(t *testing.T) {
	t.Parallel()
	checkGrantDuringStall(t, func(n *Node, _ *testSession, stall func()) { n.inRound(stall) })
}

// It can also suspend the round between two frames, so the clock must be read after the last.
func TestLeaseGrantedBetweenTheFramesOfAStalledRoundKeepsItsTTL(t *testing.T) {
	t.Parallel()
	checkGrantDuringStall(t, func(n *Node, s *testSession, stall func()) {
		n.turn.Lock()
		n.monitor.junked = stallingCounter{n.monitor.junked, stall}
		n.turn.Unlock()
		s.links[0].Send([]byte("a malformed frame"))
	})
}

type stallingCounter struct {
	prometheus.Counter
	stall func()
}

func (c stallingCounter) Inc() { c.stall() }

// checkGrantDuringStall has arrange make a round call stall, which returns when the next frame arrives.
func checkGrantDuringStall(t *testing.T, arrange func(n *Node, s *testSession, stall func())) {
	c := newCluster(t, 1)
	c.start(0)
	n, s := c.nodes[0], c.open()
	s.put("k", "v")

	stalled := make(chan time.Time, 1)
	arrange(n, s, func() {
		stalled <- time.Now()
		for poll := time.Tick(time.Millisecond); !n.scheduler.Ready() && t.Context().Err() == nil; {
			<-poll
		}
	})
	began := <-stalled
	s = c.open() // the stalled round may be on the goroutine that reads the first connection
	pollUntil(t, "the round's time is old", func() bool { return time.Since(began) > 300*time.Millisecond })

	const ttl = 600
	end := time.Now().Add(ttl * time.Second).UnixMilli()
	s.do(kv.Grant{ID: 1, TTL: ttl})
	left := s.do(kv.TimeToLive{ID: 1}).Reply.(kv.LeaseReply).Left
	if early := end - time.Now().UnixMilli() - left; early > 0 {
		t.Errorf("the lease expires at least %d ms early", early)
	}
}
