package node

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// The key has most of the node's links, so its wait is the delay.
func TestRequestCountsForTheKeyOfItsConnection(t *testing.T) {
	const links = 16
	p, _, connections := connectionsOfOneKey(t, links)
	for _, c := range connections {
		p.asked(c.accepted, &wire.Frame{Header: wire.Header{Kind: uint8(message.KindRequest)}})
	}
	p.delay.measure(time.Now().Add(time.Second), true, false, p.connections)
	if delay := p.delay.current(); delay < time.Second {
		t.Errorf("the delay is %v", delay)
	}
}

func TestRunQueueProbeOutlastsAPauseAndStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d clientDelay
		d.links.Store(1000)
		d.queue.sampling, d.queue.askedAt = true, time.Now()
		d.queue.note(time.Hour)
		if delay := d.current(); delay == 0 || delay >= 250*time.Millisecond {
			t.Errorf("one pause of the process has made the delay %v", delay)
		}
		<-time.After(2 * admission.WaitMemory)
		d.queue.mu.Lock()
		defer d.queue.mu.Unlock()
		if d.queue.sampling || d.queue.mean != (admission.RunQueue{}) {
			t.Error("the probe goes on although nobody asks")
		}
	})
}
