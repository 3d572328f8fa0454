package host

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestStateIsServedMoreSlowlyWhileAnyGroupHasClients(t *testing.T) {
	h, node := newMember(t).host, new(flow.Copies)
	h.Plane().ShareCopies(node)
	for _, want := range []int{serveRate, serveRate / serveShare} {
		h.now, h.serving.filled, h.serving.tokens = 1001, 1000, 0
		if h.serving.serve(); h.serving.tokens != want {
			t.Errorf("a tick gave %d bytes, want %d", h.serving.tokens, want)
		}
		node.ClientServed()
	}
}

func TestCopyRateHoldsBackEveryFetcher(t *testing.T) {
	for name, q := range map[string]fetch{"replica": {from: 2}, "learner": {from: learnerSeat, guest: &auth.PublicKey{1}}, "backup": {from: backupSeat, guest: &auth.PublicKey{2}}} {
		h, node := newMember(t).host, new(flow.Copies)
		h.Plane().ShareCopies(node)
		advance := func(now message.Ticks) (waiting int) {
			h.now = now
			node.Advance(uint64(now), 1<<20)
			h.serving.serve()
			return len(h.serving.queue)
		}
		advance(1000)
		kept := &checkpoint{seq: 7, root: wire.Digest{1}, version: h.state.Rows.Freeze(7, nil)}
		h.state.checkpoints.points, h.state.checkpoints.stable = []*checkpoint{kept}, 8
		h.state.checkpoints.pin(kept, q.from, h.now)
		node.Charge(h.serving.copyTo(q.from), 10<<20)
		q.in, q.StateFetch = h.cfg, &message.StateFetch{Seq: 7, Part: message.StateHead}
		if h.serving.queueFetch(q); advance(1990) != 1 {
			t.Errorf("%s: answered after 9.9 s with a debt of 10 s", name)
		}
		if h.state.checkpoints.retire(h.now); h.state.checkpoints.at(7) == nil {
			t.Errorf("%s: the state for which it waits was released", name)
		}
		if advance(2010) != 0 {
			t.Errorf("%s: not answered once the debt was paid", name)
		}
		node.Charge(h.serving.copyTo(q.from), 10<<20)
		h.serving.made = 2 * serveBytes
		if h.serving.queueFetch(q); advance(2011) != 0 {
			t.Errorf("%s: it cannot keep up with writes", name)
		}
	}
}

func TestAnswersCountAgainstTheCopyRate(t *testing.T) {
	const bytesPerSecond, seconds = 1000, 10
	m, node := newMember(t), new(flow.Copies)
	h, out := m.host, &counted{member: m}
	h.outbox = out
	h.Plane().ShareCopies(node)
	for h.now = 1000; h.now < 1000+100*seconds; h.now++ {
		node.Advance(uint64(h.now), bytesPerSecond)
		h.serving.queueFetch(fetch{from: 2, in: h.cfg, StateFetch: &message.StateFetch{Seq: 7, Part: message.StateHead}})
		h.serving.serve()
	}
	if out.bytes < bytesPerSecond*(seconds-1) || out.bytes > bytesPerSecond*(seconds+1) {
		t.Errorf("it has sent %d bytes in %d s, at a limit of %d a second", out.bytes, seconds, bytesPerSecond)
	}
}
