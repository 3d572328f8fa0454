package host

import (
	"sync/atomic"
	"testing"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// fixedCosts is an outbox and a flow.Meter for which each answer takes the same time.
type fixedCosts struct {
	cpuMicros, linkMicros int64
	answers               atomic.Int64
}

func (c *fixedCosts) ToReplica(int, *wire.Frame)           { c.answers.Add(1) }
func (c *fixedCosts) ToClient(auth.PublicKey, *wire.Frame) { c.answers.Add(1) }
func (c *fixedCosts) Micros() int64                        { return c.answers.Load() * c.cpuMicros }
func (c *fixedCosts) LinkMicros([32]byte) int64            { return c.answers.Load() * c.linkMicros }

func TestStateIsServedWithAShareOfTheTime(t *testing.T) {
	const ticks, minimum = 200, serveRate / serveShare / serveLeast
	for name, c := range map[string]struct {
		seat      int
		cpu, link int64
		idle      bool
		perTick   int64
	}{
		"backup":                  {backupSeat, 100, 0, false, 25},
		"backup of an idle node":  {backupSeat, 100, 0, true, 100},
		"learner":                 {learnerSeat, 100, 0, false, 50},
		"learner behind a link":   {learnerSeat, 100, 100, false, 25},
		"slow link":               {learnerSeat, 100, 10_000, false, minimum},
		"member of a small store": {2, 100, 0, false, minimum},
	} {
		h, costs := newMember(t).host, &fixedCosts{cpuMicros: c.cpu, linkMicros: c.link}
		node := &flow.Copies{Meter: costs}
		h.outbox, h.serving.tokens = costs, 0
		h.Plane().ShareCopies(node)
		q := fetch{from: c.seat, in: h.cfg, StateFetch: &pbft.StateFetch{Seq: 7, Part: pbft.StateHead}}
		if c.seat >= backupSeat {
			q.guest = &auth.PublicKey{1}
		}
		for h.now = 2; h.now < 2+ticks; h.now++ {
			if !c.idle {
				node.ClientServed()
			}
			node.Advance(uint64(h.now), 0)
			h.serving.serve()
			for i := 0; i < 1000 && len(h.serving.queue) == 0; i++ {
				h.serving.queueFetch(q)
			}
		}
		if got := costs.answers.Load() / ticks; got != c.perTick {
			t.Errorf("%s: %d answers a tick, want %d", name, got, c.perTick)
		}
	}
}
