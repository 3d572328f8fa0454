package node

import (
	"crypto/ed25519"
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/internal/transport"
)

// clientConnection is both ends of a client's connection to a node.
type clientConnection struct {
	accepted *transport.Link
	inbox    *transport.Inbox // the client's
}

// connectionsOfOneKey returns a node's peers with some connections that share a client key.
func connectionsOfOneKey(t *testing.T, count int) (p *peers, key transport.Key, all []clientConnection) {
	identity, err := transport.NewIdentity(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	if err != nil {
		t.Fatal(err)
	}
	opened := make(chan *transport.Link, count)
	server, err := transport.Serve(transport.ServerOptions{Listen: "127.0.0.1:0", Identity: identity, Inbox: transport.NewInbox(0),
		Allow: func(transport.Key) bool { return true }, Opened: func(l *transport.Link) { opened <- l }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	p, key = &peers{accepted: map[transport.Key][]*transport.Link{}}, identity.Key()
	for range count {
		inbox := transport.NewInbox(0)
		t.Cleanup(transport.Dial(transport.DialOptions{Address: server.Addr().String(), Want: key, Identity: identity, Inbox: inbox}).Close)
		accepted := <-opened
		all, p.accepted[key] = append(all, clientConnection{accepted, inbox}), append(p.accepted[key], accepted)
	}
	return p, key, all
}

// serials returns those of the updates that the node has sent over the connection since the last call.
func (c clientConnection) serials(t *testing.T) (serials []uint64) {
	c.accepted.Send((&message.Probe{}).Frame(&message.Config{}).Raw()) // it arrives after them
	for {
		<-c.inbox.Ready()
		for _, r := range c.inbox.Drain(nil, 100) {
			f, err := wire.Decode(r.Frame)
			if err != nil {
				t.Fatal(err)
			} else if f.Kind != subscription.Kind {
				return serials
			}
			u, err := subscription.DecodeUpdate(f)
			if err != nil {
				t.Fatal(err)
			}
			serials = append(serials, u.Serial)
		}
	}
}

func TestUpdatesGoOnlyToTheSubscribersConnection(t *testing.T) {
	p, key, connections := connectionsOfOneKey(t, 2)
	cfg := &message.Config{}
	request := asker{key, message.ThreadOf((&subscription.Request{}).Read(7, []byte("k")).Frame(cfg))}
	update := func(serial uint64, status subscription.Status) {
		p.toClient(key, (&subscription.Update{Nonce: 7, Serial: serial, Status: status}).Frame(subscription.Header(cfg, 0)))
		p.sends.Flush()
	}
	otherReads := func() {
		for i := range uint64(2 * sharedRoutes) {
			other := asker{client: key}
			binary.BigEndian.PutUint64(other.thread[:], 1000+i)
			p.callers.note(other, connections[1].accepted, 1)
			p.callers.answer(other, 1)
		}
	}
	expect := func(when string, first, second []uint64) {
		t.Helper()
		if a, b := connections[0].serials(t), connections[1].serials(t); !slices.Equal(a, first) || !slices.Equal(b, second) {
			t.Errorf("%s, the connections get the updates %v and %v, want %v and %v", when, a, b, first, second)
		}
	}

	update(1, subscription.Live)
	expect("before any request", nil, nil)

	p.callers.note(request, connections[0].accepted, 1)
	update(2, subscription.Live)
	otherReads()
	update(3, subscription.Live)
	expect("beside thousands of other reads", []uint64{2, 3}, nil)

	p.callers.note(request, connections[1].accepted, 1)
	update(4, subscription.Live)
	otherReads()
	update(5, subscription.Ended)
	update(6, subscription.Live)
	expect("after a renewal over another connection, and up to the end", nil, []uint64{4, 5})
}

func TestSubscriptionsWithoutALastUpdateAreForgotten(t *testing.T) {
	_, key, connections := connectionsOfOneKey(t, 1)
	var links subscriberLinks
	link, now := connections[0].accepted, time.Now()
	idle, renewed := asker{key, message.Thread{1}}, asker{key, message.Thread{2}}
	links.find(idle, link, false, now)
	links.find(renewed, link, false, now)
	for range 5 {
		now = now.Add(subscriberIdle / 2)
		if links.find(renewed, nil, false, now) != link {
			t.Fatal("a subscription with updates has lost its connection")
		}
	}
	if len(links.byAsker) != 1 {
		t.Errorf("%d subscriptions are remembered, want 1", len(links.byAsker))
	}
}
