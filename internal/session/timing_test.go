package session

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestWhichAnswersCountAsLatency(t *testing.T) {
	for name, x := range map[string]struct {
		took, want  message.Ticks
		bytes       int
		reconnected bool
	}{
		"a short result":   {took: 30, want: 30},
		"a long stall":     {took: 2 * maxLatency, want: maxLatency},
		"a long result":    {took: 30, bytes: message.BriefResult + 1},
		"a new connection": {took: 30, reconnected: true},
	} {
		c := newDriven()
		c.Ask(Read{Token: 1, Op: []byte("get"), Deadline: 6000})
		c.wait(x.took)
		for id := range c.cfg.Members {
			if x.reconnected {
				c.Reconnected(id)
			}
			c.ReceiveRead(id, rows(c.nonces()+1, 1, 1, strings.Repeat("v", x.bytes)), &c.out)
		}
		if got := c.latency(); got != x.want {
			t.Errorf("%s: the latency is %d ticks, want %d", name, got, x.want)
		}
	}
}

func TestNoReadIsOrderedOnTrialBesideARequest(t *testing.T) {
	c := newDriven()
	c.Submit(1, []byte("put"), 6000)
	c.Ask(Read{Token: 2, Op: []byte("get"), Deadline: 6000})
	if c.wait(500); c.Pending() != 1 {
		t.Errorf("%d operations wait to be ordered by a silent group, want only the put", c.Pending())
	}
}
