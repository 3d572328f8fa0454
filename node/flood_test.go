package node

import (
	"encoding/binary"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/kv"
)

// flood sends valid requests of a client of its own, each to one replica and in
// a new session, as fast as links take them, until stop or count is reached.
func (c *cluster) flood(count int, stop <-chan struct{}) {
	cfg, err := c.genesis.Config()
	if err != nil {
		c.t.Error(err)
		return
	}
	identity, err := transport.NewIdentity(c.other)
	if err != nil {
		c.t.Error(err)
		return
	}
	signer, inbox := auth.NewSigner(c.other), transport.NewInbox(0)
	var links []*transport.Link
	for i, n := range c.genesis.Nodes {
		links = append(links, transport.Dial(transport.DialOptions{Address: n.Address, Want: transport.Key(cfg.Members[i]),
			Identity: identity, Inbox: inbox}))
	}
	defer func() {
		for _, l := range links {
			l.Close()
		}
	}()
	op := kv.Put{Key: []byte("flood"), Value: make([]byte, 100)}.Encode()
	for i := range count {
		select {
		case <-stop:
			return
		case <-inbox.Ready():
			inbox.Drain(nil, 1000)
		default:
		}
		var id message.SessionID
		binary.BigEndian.PutUint64(id[:], uint64(time.Now().UnixMilli()))
		binary.BigEndian.PutUint64(id[8:], uint64(i))
		q := message.NewRequest(cfg, signer, message.Request{Keyspace: []byte("default"), Session: id, Number: 1}, [][]byte{op})
		links[i%len(links)].Send(q.Frame().Raw())
	}
}

// A client that floods with valid requests does not stop the others' [I9].
func TestFlood(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newCluster(t, 4)
	c.start(0, 1, 2, 3)
	s := c.open()
	s.put("before", "the flood")
	stop, over := make(chan struct{}), make(chan struct{})
	go func() { defer close(over); c.flood(10_000, stop) }()
	for i := range 20 {
		s.put(fmt.Sprint("k", i), "v")
	}
	close(stop)
	<-over
}

// A client that asks for much beside another has all of it done in the end [I9].
func TestHeldClientGoesOn(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4)
	c.start(0, 1, 2, 3)
	much, err := client.Open(client.Options{Genesis: c.genesis, Key: c.other, Keyspace: "much", Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer much.Close()
	var callers sync.WaitGroup
	defer callers.Wait()
	for i := range 200 {
		callers.Go(func() {
			for range 3 {
				if _, _, err := much.Put(t.Context(), kv.Put{Key: fmt.Append(nil, i), Value: make([]byte, 1000)}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	s := c.open()
	for i := range 20 {
		s.put(fmt.Sprint("k", i), "v")
	}
}

// Of two connections that share a key each gets its own answers only [I7].
func TestAnswersGoToWhoAsked(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4)
	c.start(0, 1, 2, 3)
	one, other := c.open(), c.open()
	other.put("other", "v")
	for i := range 5 {
		one.put(fmt.Sprint("k", i), "v")
	}
	for _, r := range other.inbox.Drain(nil, 1000) {
		if f, err := wire.Decode(r.Frame); err != nil || message.ThreadOf(f) != message.Thread(other.id) {
			t.Fatalf("an answer to another connection: %v", err)
		}
	}
}
