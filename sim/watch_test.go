package sim

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
)

// TestWatchTells: a client that waits for news hears of a write as soon as f+1
// replicas have executed it, whatever the others say, and of nothing else.
func TestWatchTells(t *testing.T) {
	s := newStage(t)
	s.core.Watch(9, 2) // the store is at revision 2
	s.settle()
	s.hand()
	if len(s.told) != 0 {
		t.Fatal("there are no news yet")
	}
	lie := func(version uint64) {
		for _, f := range s.watched {
			q := s.open(f)
			s.say(3, (&message.News{Nonce: q.Nonce, Version: version}).Frame(s.cfg, 3))
		}
	}
	lie(1 << 60)
	s.done = nil
	s.order(kv.Put{Key: []byte("k"), Value: []byte("new")})
	s.hand()
	s.pass(everything)
	if s.answers(0); len(s.done) != 1 { // replica 0 and the liar
		t.Fatalf("I8: want the news from f+1: %+v", s.done)
	}
	if d := s.done[0]; d.Token != 9 || d.Version != 3 {
		t.Fatalf("I8: told of version %d, want 3", d.Version)
	}
}

// TestWatchersAreBounded: a key may have thousands of watches, and a repetition adds none.
func TestWatchersAreBounded(t *testing.T) {
	s := newStage(t)
	a := s.actors[0]
	other := signerOf(1, "other", false).Public()
	ask := func(client [32]byte, nonce uint64) {
		f := (&message.Watch{Nonce: nonce, Keyspace: keyspace, After: 99}).Frame(s.cfg)
		a.round(func() { a.host.Receive(host.Source{Replica: pbft.FromClient, Client: client}, f) })
	}
	ask(other, 1)
	for nonce := range uint64(4000) {
		ask(s.client.Public(), nonce/2)
	}
	a.host.Held(func(what string, have, most int) {
		if what == "watchers" && have != 2001 {
			t.Errorf("%d watchers of one client and another", have)
		}
	})
}

func (s *stage) open(f *wire.Frame) *message.Watch {
	m, err := message.Decode(s.cfg, f)
	if err != nil {
		s.t.Fatal(err)
	}
	q, _ := m.Watch()
	return q
}
