package node

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/internal/transport"
)

func TestFloodDoesNotHideAnotherConnectionsSession(t *testing.T) {
	p, key, connections := connectionsOfOneKey(t, 2)
	watch := func(nonce uint64) *wire.Frame {
		return (&message.Watch{Nonce: nonce, Keyspace: []byte("k")}).Frame(&message.Config{})
	}
	quiet, who := connections[0].accepted, asker{key, message.ThreadOf(watch(1))}
	p.asked(quiet, watch(1))
	for nonce := range uint64(2 * sharedRoutes) {
		p.asked(connections[1].accepted, watch(2+nonce))
	}
	if p.callers.find(who) != quiet || len(p.callers.byAsker) != 1+ownRoutes+sharedRoutes {
		t.Errorf("the session is forgotten, or %d are remembered", len(p.callers.byAsker))
	}
	p.asked(new(transport.Link), watch(1))
	if p.callers.sweep(time.Now()); len(p.callers.byLink) != 2 || len(p.callers.byAsker) != 1+ownRoutes+sharedRoutes {
		t.Error("a closed connection is remembered")
	}
}

func TestFullWindowOfRequestsKeepsItsRoutes(t *testing.T) {
	const window = 2048
	_, key, connections := connectionsOfOneKey(t, 2)
	var c callers
	session := func(key transport.Key, n int) (who asker) {
		who.client = key
		binary.BigEndian.PutUint64(who.thread[:], uint64(n))
		return who
	}
	correct, others := connections[0].accepted, make([]transport.Link, 100) // the latter are of another key
	for n := range window {
		c.note(session(key, n), correct, 1<<1)
		c.note(session(key, n), correct, 1<<2)
		c.answer(session(key, n), 1<<2) // the session's first request is still pending
	}
	for n := window; n < 4*sharedRoutes; n++ {
		c.note(session(key, n), connections[1].accepted, 1)
		c.note(session(transport.Key{}, n), &others[n%len(others)], 1)
		c.note(session(key, -n), correct, 1)
		c.answer(session(key, -n), 1)
	}
	if most := (2+len(others))*ownRoutes + sharedRoutes + answeredRoutes; len(c.byAsker) > most {
		t.Errorf("%d routes are remembered, want at most %d", len(c.byAsker), most)
	}
	for n := range window {
		if c.answer(session(key, n), 1<<1) != correct {
			t.Fatalf("the reply to session %d has no route", n)
		}
	}
	for range subscriberIdle/callerSweep + 1 {
		c.sweep(c.sweptAt.Add(callerSweep))
	}
	if c.borrowed.Total() != 0 || len(c.borrowers) != 0 {
		t.Errorf("closed connections and old questions still hold %d shared routes", c.borrowed.Total())
	}
}

func TestFrameWithoutARouteIsNotSentToAFleet(t *testing.T) {
	p, key, connections := connectionsOfOneKey(t, 1)
	c := connections[0]
	received := func(news uint64) (count int) {
		p.toClient(key, (&message.News{Nonce: news}).Frame(&message.Config{}, 0))
		p.sends.Flush()
		c.accepted.Send((&message.Probe{}).Frame(&message.Config{}).Raw()) // it arrives after them
		for {
			<-c.inbox.Ready()
			for _, r := range c.inbox.Drain(nil, 1000) {
				if f, err := wire.Decode(r.Frame); err != nil || message.Kind(f.Kind) != message.KindNews {
					return count
				}
				count++
			}
		}
	}
	if got := received(1); got != 1 {
		t.Errorf("the only connection got %d frames", got)
	}
	for range maxBroadcast {
		p.accepted[key] = append(p.accepted[key], c.accepted)
	}
	if got := received(2); got != 0 {
		t.Errorf("the fleet got %d frames", got)
	}
	if p.asking = c.accepted; received(3) != 1 {
		t.Error("the connection that is being served got no answer")
	}
}

// Otherwise each short frame of an old epoch would cost up to maxBroadcast answers.
func TestProofOfAnEpochGoesOnlyToTheConnectionThatIsServed(t *testing.T) {
	p, key, connections := connectionsOfOneKey(t, 2)
	p.asking = connections[1].accepted
	p.toClient(key, (&message.Epochs{}).Frame(&message.Config{}))
	p.sends.Flush()
	for i, want := range []message.Kind{message.KindProbe, message.KindEpochs} {
		c := connections[i]
		c.accepted.Send((&message.Probe{}).Frame(&message.Config{}).Raw()) // it arrives after the proof
		<-c.inbox.Ready()
		if f, err := wire.Decode(c.inbox.Drain(nil, 1)[0].Frame); err != nil || message.Kind(f.Kind) != want {
			t.Errorf("connection %d first gets %v, want kind %v: %v", i, f, want, err)
		}
	}
}

func TestSubscriberIsToldOfDroppedUpdates(t *testing.T) {
	_, key, connections := connectionsOfOneKey(t, 1)
	var s subscriberLinks
	who, now := asker{client: key}, time.Now()
	binary.BigEndian.PutUint64(who.thread[:], 7)
	s.dropped(who, connections[0].accepted, (&subscription.Update{Nonce: 7}).Frame(subscription.Header(&message.Config{}, 0)), now)
	offers := 0
	for second := range time.Duration(5) {
		s.tellLosses(func(*transport.Link, []byte) bool { offers++; return offers == 2 }, now.Add(second*lostRetry))
	}
	if offers != 2 || len(s.lost) > 0 {
		t.Errorf("the notice was offered %d times, want once more after the queue was still full", offers)
	}
}

// A key with many connections gets no frame without a route, so the read would be repeated for as long as the node is busy.
func TestLongReadKeepsItsRouteOnABusyNode(t *testing.T) {
	p, key, connections := connectionsOfOneKey(t, 2)
	read := func(nonce uint64) *wire.Frame {
		return (&message.Read{Nonce: nonce, Keyspace: []byte("k"), Ops: [][]byte{{1}}}).Frame(&message.Config{})
	}
	answer := func(nonce uint64) { p.toClient(key, (&message.ReadAnswer{Nonce: nonce}).Frame(&message.Config{}, 0)) }
	patient, who := connections[0].accepted, asker{key, message.ThreadOf(read(1))}
	p.asked(patient, read(1))
	for nonce := range uint64(2 * sharedRoutes) {
		p.asked(patient, read(2+nonce))
		answer(2 + nonce)
	}
	for nonce := range uint64(2 * sharedRoutes) {
		p.asked(connections[1].accepted, read(1<<20+nonce))
	}
	if p.callers.find(who) != patient {
		t.Error("the read is forgotten")
	}
	if answer(1); len(p.callers.byAsker) != ownRoutes+sharedRoutes+answeredRoutes {
		t.Errorf("%d reads are remembered, want the last answered ones and the last of the flood", len(p.callers.byAsker))
	}
}

func TestUpdateThatFindsTheQueueFullIsNotForgotten(t *testing.T) {
	p, key, connections := connectionsOfOneKey(t, 1)
	update := (&subscription.Update{Nonce: 7}).Frame(subscription.Header(&message.Config{}, 0))
	l, who := connections[0].accepted, asker{key, message.ThreadOf(update)}
	p.callers.note(who, l, 1)
	long := wire.Encode(update.Header, append(update.Body, make([]byte, 15<<10)...))
	for sent := 0; sent < 1<<30 && len(p.subscribers.lost) == 0; sent += len(long.Raw()) { // the client reads nothing
		p.toClient(key, long)
	}
	if p.subscribers.lost[who].link != l {
		t.Error("a quiet subscriber would not hear of the dropped update for a minute")
	}
}
