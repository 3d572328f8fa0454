package node

import (
	"crypto/ed25519"
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/transport"
	"github.com/tagma-db/tagma/wire"
)

// recorder is a receiver that notes the numbers of requests, and 0 for other frames.
type recorder struct {
	numbers []uint64
	missed  uint64
}

func (r *recorder) deliver(_ transport.Received, f *wire.Frame) bool {
	_, number, _ := pbft.RequestOf(f)
	r.numbers = append(r.numbers, number)
	return true
}

func (r *recorder) deliverForwarded(_ transport.Key, f *wire.Frame) {
	r.deliver(transport.Received{}, f)
}

func (r *recorder) misses(f *wire.Frame) bool {
	_, number, ok := pbft.RequestOf(f)
	return ok && number == r.missed
}

// overQuota returns a scheduler to which a client that is over its quota sends requests and then
// a probe. The quota is free again after reply.
func overQuota(t *testing.T, requests uint64) (s *scheduler, reply func()) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	identity, err := transport.NewIdentity(key)
	if err != nil {
		t.Fatal(err)
	}
	s = newScheduler(transport.NewInbox(0))
	server, err := transport.Serve(transport.ServerOptions{Listen: "127.0.0.1:0", Identity: identity, Inbox: s.inbox, Allow: func(transport.Key) bool { return true }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	link := transport.Dial(transport.DialOptions{Address: server.Addr().String(), Want: identity.Key(), Identity: identity, Inbox: transport.NewInbox(0),
		Up: func(l *transport.Link) {
			for number := range requests {
				l.Send(pbft.NewRequest(&pbft.Config{}, auth.NewSigner(key), pbft.Request{Keyspace: []byte("k"), Number: number + 1}, nil).Frame().Raw())
			}
			l.Send((&pbft.Probe{}).Frame(&pbft.Config{}).Raw())
		}})
	t.Cleanup(func() { link.Close() })
	later := time.Now().Add(time.Hour) // nothing expires, however slow the test is
	s.shares.begin(transport.Key{1}, requestID{}, 1, later)
	s.shares.begin(identity.Key(), requestID{}, quotaCost, later)
	return s, func() { s.shares.end(identity.Key(), requestID{}, true, later) }
}

func (s *scheduler) serveUntil(to receiver, done func() bool) {
	for !done() {
		if !s.ready() && !s.due() {
			<-s.inbox.Ready()
		}
		s.serve(to)
	}
}

// A client is over its quota. Its requests wait, but not its other frames or what a slot needs.
func TestParkedRequestsWaitUnlessMissed(t *testing.T) {
	s, reply := overQuota(t, 4)
	to := &recorder{missed: 2}
	s.serveUntil(to, func() bool { return len(to.numbers) >= 2 })
	expect := func(when string, want ...uint64) {
		t.Helper()
		if !slices.Equal(to.numbers, want) {
			t.Fatalf("%s: delivered %v, want %v", when, to.numbers, want)
		}
	}
	expect("over the quota", 2, 0)
	to.missed = 4
	s.release(to, true)
	expect("once a slot names the last", 2, 0, 4)
	if _, deferred := s.deferred(); !deferred || s.due() {
		t.Fatal("the loop would not look again, or would spin")
	}
	for reply(); s.due(); {
		s.serve(to)
	}
	expect("after the reply", 2, 0, 4, 1, 3)
}

func TestRequestsBeyondAFullBacklogWaitInTheInbox(t *testing.T) {
	const requests = 3 * backlogCount
	s, reply := overQuota(t, requests)
	to := &recorder{}
	s.serveUntil(to, func() bool { return len(s.backlogs.turns) > 0 && s.backlogs.turns[0].full() })
	if s.serve(to); len(to.numbers) > 0 {
		t.Fatalf("delivered %v past a full backlog", to.numbers)
	}
	reply()
	s.serveUntil(to, func() bool { return slices.Contains(to.numbers, 0) && !s.due() })
	if len(to.numbers) != requests+1 {
		t.Errorf("%d of %d frames were delivered", len(to.numbers), requests+1)
	}
}
