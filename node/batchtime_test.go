package node

import (
	"testing"
	"time"

	"github.com/tagma-db/tagma/kv"
)

// A busy machine can suspend a round between its start and its frames.
func TestLeaseGrantedInAStalledRoundKeepsItsTTL(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	c.start(0)
	n, s := c.nodes[0], c.open()
	s.put("k", "v")

	stalled := make(chan time.Time, 1)
	n.inRound(func() {
		stalled <- time.Now()
		for poll := time.Tick(time.Millisecond); !n.scheduler.ready() && t.Context().Err() == nil; {
			<-poll
		}
	})
	began := <-stalled
	pollUntil(t, "the round's time is old", func() bool { return time.Since(began) > 300*time.Millisecond })

	const ttl = 600
	end := time.Now().Add(ttl * time.Second).UnixMilli()
	s.do(kv.Grant{ID: 1, TTL: ttl})
	left := s.do(kv.TimeToLive{ID: 1}).Reply.(kv.LeaseReply).Left
	if early := end - time.Now().UnixMilli() - left; early > 0 {
		t.Errorf("the lease expires at least %d ms early", early)
	}
}
