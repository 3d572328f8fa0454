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

func (r *recorder) misses(f *wire.Frame) bool {
	_, number, _ := pbft.RequestOf(f)
	return number == r.missed
}

// A client is over its quota. Its requests wait, but not its other frames or what a slot needs.
func TestParkedRequestsWaitUnlessMissed(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	identity, err := transport.NewIdentity(key)
	if err != nil {
		t.Fatal(err)
	}
	s, to := newScheduler(transport.NewInbox(0)), &recorder{missed: 2}
	server, err := transport.Serve(transport.ServerOptions{Listen: "127.0.0.1:0", Identity: identity, Inbox: s.inbox, Allow: func(transport.Key) bool { return true }})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = server.Close() }()
	link := transport.Dial(transport.DialOptions{Address: server.Addr().String(), Want: identity.Key(), Identity: identity, Inbox: transport.NewInbox(0),
		Up: func(l *transport.Link) {
			for number := range uint64(4) {
				l.Send(pbft.NewRequest(&pbft.Config{}, auth.NewSigner(key), pbft.Request{Keyspace: []byte("k"), Number: number + 1}, nil).Frame().Raw())
			}
			l.Send((&pbft.Probe{}).Frame(&pbft.Config{}).Raw())
		}})
	defer link.Close()
	later := time.Now().Add(time.Hour) // nothing expires, however slow the test is
	s.shares.begin(transport.Key{1}, requestID{}, 1, later)
	s.shares.begin(identity.Key(), requestID{}, quotaCost, later)
	for len(to.numbers) < 2 {
		if !s.ready() {
			<-s.inbox.Ready()
		}
		s.serve(to)
	}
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
	for s.shares.end(identity.Key(), requestID{}, true, later); s.due(); {
		s.serve(to)
	}
	expect("after the reply", 2, 0, 4, 1, 3)
}
