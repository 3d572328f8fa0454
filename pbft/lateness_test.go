package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/pbft/internal/message"
)

func (g *announcing) short(number uint64) *Request {
	return NewRequest(g.w.cfg, g.w.client, Request{Keyspace: []byte("k"), Session: SessionID{7: 2}, Number: number, Acked: number - 1}, [][]byte{make([]byte, 1000)})
}

// The client's copies wait in a queue, and then arrive whole. Each backup is the last in turn.
func TestLateCopiesOfShortRequestsAreNotSentAgain(t *testing.T) {
	g := newAnnouncing(t)
	const requests = 40
	for n := range requests {
		q := g.short(uint64(n + 1))
		g.deliver(q, 0)
		for i := range 3 {
			g.run(2)
			g.deliver(q, 1+(n+i)%3)
		}
	}
	g.run(100)
	for id, r := range g.all {
		if r.view != 0 || g.done[id] < requests || g.bodies > requests/4 {
			t.Errorf("replica %d is in view %d and has executed %d requests; replicas have sent %d bodies", id, r.view, g.done[id], g.bodies)
		}
	}
}

// A primary that announces a request just before its timeout gains no time.
func TestLateAnnouncementDoesNotRestartTheTimer(t *testing.T) {
	g := newAnnouncing(t)
	g.mute = func(_, to int, _ Kind) bool { return to == 0 }
	q, timeout := g.short(1), int(g.w.cfg.Params.ViewTimeout)
	g.deliver(q, 1, 2, 3)
	g.run(timeout - 10)
	have := &message.Have{Requests: []message.Holding{{Digest: q.Frame().Digest(), Size: len(q.Frame().Raw()), Client: q.Client}}}
	for id := 1; id < 4; id++ {
		g.give(0, id, g.w.plain(KindHave, 0, message.Encode(have)))
	}
	if g.run(15); g.all[1].view == 0 {
		t.Error("the primary is still there after the timeout")
	}
}
