package message

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// An answer is in the thread of its question.
func TestThread(t *testing.T) {
	w := newWorld(4)
	q := NewRequest(w.cfg, w.client, Request{Keyspace: []byte("k"), Session: SessionID{1}, Number: 7}, [][]byte{{0}})
	for _, x := range []struct {
		name     string
		ask, say Thread
	}{
		{"request", ThreadOf(q.frame), ThreadOf((&Reply{Session: q.Session, Number: 7}).Frame(w.cfg, 1))},
		{"read", ThreadOf((&Read{Nonce: 9, Keyspace: []byte("k"), Ops: [][]byte{{1}}}).Frame(w.cfg)), ThreadOf((&ReadAnswer{Nonce: 9}).Frame(w.cfg, 1))},
		{"probe", ThreadOf((&Probe{Nonce: 5}).Frame(w.cfg)), ThreadOf((&Report{Nonce: 5}).Frame(w.cfg, 1))},
	} {
		if x.ask != x.say || x.ask == (Thread{}) {
			t.Errorf("%s: %x is answered in %x", x.name, x.ask, x.say)
		}
	}
}

// RequestOf agrees with Decode on requests and replies, and refuses all other kinds
// and every body that ends before the number.
func TestRequestOf(t *testing.T) {
	for _, f := range newWorld(4).messages() {
		end := map[Kind]int{KindRequest: 4 + len("default") + 32 + 16 + 8, KindReply: 16 + 8}[Kind(f.Kind)]
		for n := range len(f.Body) + 1 {
			thread, number, ok := RequestOf(wire.Encode(f.Header, f.Body[:n]))
			if ok != (end > 0 && n >= end) || ok && (thread != Thread{1} || number != 3) {
				t.Fatalf("%d bytes of a %v: thread %x, number %d, ok %v", n, Kind(f.Kind), thread, number, ok)
			}
		}
	}
}
