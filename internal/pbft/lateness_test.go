package pbft

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

func (g *announcing) short(number uint64) *message.Request {
	return message.NewRequest(g.w.cfg, g.w.client, message.Request{Keyspace: []byte("k"), Session: message.SessionID{7: 2}, Number: number, Acked: number - 1}, [][]byte{make([]byte, 1000)})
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
	g.mute = func(_, to int, _ message.Kind) bool { return to == 0 }
	q, timeout := g.short(1), int(g.w.cfg.Params.ViewTimeout)
	g.deliver(q, 1, 2, 3)
	g.run(timeout - 10)
	have := &message.Have{Requests: []message.Holding{{Digest: q.Frame().Digest(), Size: len(q.Frame().Raw()), Client: q.Client}}}
	for id := 1; id < 4; id++ {
		g.give(0, id, g.w.plain(message.KindHave, 0, message.Encode(have)))
	}
	if g.run(15); g.all[1].view == 0 {
		t.Error("the primary is still there after the timeout")
	}
}

// The first requests of a distant client reach the primary while its other connections are
// still being set up. Announcing its further requests would cost each a round trip.
func TestClientThatWasLateIsNotSlowedDownWhileItSendsLittle(t *testing.T) {
	for _, c := range []struct{ late, pause int }{{late: 1, pause: 20}, {late: 40, pause: maxPushBacklog}} {
		g, number := newAnnouncing(t), uint64(0)
		for range c.late {
			number++
			g.deliver(g.short(number), 0)
		}
		g.run(20)
		g.expect("after the fetches", 0, -1, slices.Repeat([]int{c.late}, 4)...)
		g.mute = func(_, _ int, kind message.Kind) bool { return kind == message.KindHave }
		for g.run(c.pause); number < uint64(c.late+3); g.run(20) {
			number++
			g.deliver(g.short(number), 3, 2, 1, 0)
			g.run(1)
			g.expect("without announcements", 0, -1, slices.Repeat([]int{int(number)}, 4)...)
		}
	}
}

// Replica 3 gets each long request 4 ticks after the others, and meanwhile another client's short
// ones are ordered behind it, or in its batch. That delay is not the primary's.
func TestLastToGetTheBodiesDoesNotBlameThePrimary(t *testing.T) {
	for _, sameBatch := range []bool{false, true} {
		g, number := newAnnouncing(t), uint64(0)
		short := func() *message.Request {
			number++
			return message.NewRequest(g.w.cfg, g.w.signers[1], message.Request{Keyspace: []byte("k"), Session: message.SessionID{7: 3}, Number: number}, [][]byte{{1}})
		}
		for round := range uint64(40) {
			long := message.NewRequest(g.w.cfg, g.w.client, message.Request{Keyspace: []byte("k"), Session: message.SessionID{7: 2}, Number: round + 1}, [][]byte{make([]byte, 2*largeBytes)})
			since := g.now
			g.deliver(long, 1, 2)
			g.receiving(1, since, 0, 3)
			q := short()
			if sameBatch {
				g.step(0, Received{FromClient, message.Verified{Message: message.New(q.Frame(), q)}})
			}
			g.deliver(long, 0)
			g.deliver(q, 0, 1, 2, 3)
			g.receiving(4, since, 3)
			g.deliver(long, 3)
		}
		g.run(1)
		g.expect("after the last copy", 0, 0, 80, 80, 80, 80)
	}
}

// A body that one backup lacks does not hide from it that the primary delays other requests.
func TestMissingBodyDoesNotExcuseThePrimary(t *testing.T) {
	g := newAnnouncing(t)
	g.mute = func(_, to int, kind message.Kind) bool { return to == 0 && kind == message.KindRequest }
	for round := uint64(1); g.all[3].view == 0; round++ {
		if g.now > 5*g.w.cfg.Params.ViewTimeout {
			t.Fatalf("I9: replica 3 still follows the primary after %d ticks", g.now)
		}
		long := message.NewRequest(g.w.cfg, g.w.client, message.Request{Keyspace: []byte("k"), Session: message.SessionID{7: 2}, Number: round}, [][]byte{make([]byte, 2*largeBytes)})
		q := message.NewRequest(g.w.cfg, g.w.signers[1], message.Request{Keyspace: []byte("k"), Session: message.SessionID{7: 3}, Number: round}, [][]byte{{1}})
		since := g.now
		g.deliver(long, 0, 1, 2)
		g.deliver(q, 3)
		g.receiving(4, since, 3)
		g.deliver(q, 0, 1, 2)
		g.deliver(long, 3)
	}
}

// Requests behind a slot whose body is missing wait for the primary until a quorum has prepared it.
func TestOnlyAQuorumExcusesAMissingBody(t *testing.T) {
	for _, prepares := range []int{1, 2} {
		g := newAnnouncing(t)
		g.mute = func(from, to int, kind message.Kind) bool {
			return to == 3 && !proposes(kind) && (kind != message.KindPrepare || from > prepares)
		}
		g.deliver(g.long(), 0, 1, 2)
		g.run(2)
		g.deliver(message.NewRequest(g.w.cfg, g.w.signers[1], message.Request{Keyspace: []byte("k"), Session: message.SessionID{7: 3}, Number: 1}, [][]byte{{1}}), 0, 1, 2, 3)
		g.run(1) // the short request is proposed
		g.all[3].monitor.period = period{}
		g.run(1)
		g.expect("without the body", 0, -1, 2, 2, 2, 0)
		if got := g.all[3].monitor.period.all; (got.waits > 0) != (prepares == 1) || (got.open > 0) != (prepares == 2) {
			t.Errorf("I9: with %d prepares the samples are %+v", prepares, got)
		}
	}
}
