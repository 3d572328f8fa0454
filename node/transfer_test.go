package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// standing asks a node that must be up how it stands.
func (c *cluster) standing(id int) (r message.Report, s host.TransferStats) {
	c.t.Helper()
	n, done := c.nodes[id], make(chan struct{})
	call := func() {
		if x := n.replica(0); x != nil && x.host != nil {
			r, s = *x.host.Report(), x.host.Transfers()
		} else {
			r.State = "has not taken its seat"
		}
		close(done)
	}
	select {
	case n.calls <- call:
		select {
		case <-done:
			return r, s
		case <-n.done:
		}
	case <-n.done:
	}
	c.t.Fatalf("node %d ended by itself: %v", id, n.err)
	return r, s
}

// until polls a node until ok, for ten minutes at most.
func (c *cluster) until(id int, what string, ok func(message.Report, host.TransferStats) bool) {
	c.t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(10 * time.Minute); time.Now().Before(end); <-tick.C {
		if ok(c.standing(id)) {
			return
		}
	}
	r, s := c.standing(id)
	c.t.Fatalf("node %d: not %s in ten minutes: stable %d executed %d %s, %+v", id, what, r.Stable, r.Executed, r.State, s)
}

// TestStateTransfer leaves a node behind by more than the others keep of the
// order: it fetches what differs, votes again, and serves the state itself.
func TestStateTransfer(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4)
	c.start(0, 1, 2, 3)
	s := c.open()
	big := strings.Repeat("x", 200<<10)
	for i := range 20 {
		s.put(fmt.Sprint("before", i), big)
	}
	c.settled(3, 0, 1, 2)
	c.stop(3)
	for i := range 120 {
		s.put(fmt.Sprint("k", i%80), fmt.Sprint(i)+big)
	}
	stable := func(r message.Report, _ host.TransferStats) bool { return r.Stable == r.Executed }
	for id := range 3 {
		c.until(id, "quiet", stable)
	}
	c.stop(0, 1, 2) // until they have flushed their stores, they keep all slots, from which node 3 would catch up
	c.start(0, 1, 2, 3)
	c.until(3, "installed", func(_ message.Report, s host.TransferStats) bool { return s.Installed == 1 })
	if _, s := c.standing(3); s.Bytes < 80*200<<10 || s.Bytes > 122*200<<10 { // the history of keys is state too
		t.Errorf("fetched %d bytes", s.Bytes)
	}
	c.stop(1) // from here on its vote is needed, and for a state of 1 its answer too
	s.put("after", "transfer")
	if v := s.get("k79"); v != "79"+big || s.get("after") != "transfer" {
		t.Fatal("wrong values")
	}
	at, _ := c.standing(0)
	c.until(3, "up to date", func(r message.Report, _ host.TransferStats) bool { return r.Executed >= at.Executed })
	c.stop(0, 2, 3)
	c.start(1, 2, 3) // what was installed is durable
	if s.get("k79") != "79"+big || s.get("before7") != big {
		t.Fatal("wrong values after a restart")
	}
}
