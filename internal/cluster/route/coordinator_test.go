package route_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/kv"
)

// liar takes the place of spareNode and coordinates for group 0. It repeats all requests
// and answers so far, and forges replies with the help of member 0.
type liar struct {
	withhold atomic.Bool // it passes on only probes
	forged   atomic.Int64

	cfg               *message.Config
	signers           []auth.Signer // of member 0 and spareNode
	victim            auth.PublicKey
	members           []*transport.Link
	callers           map[uint64]*transport.Link
	requests, answers [][]byte
}

func (c *cluster) startLiar() *liar {
	inbox, spare := transport.NewInbox(0), c.nodeKey(spareNode)
	l := &liar{cfg: c.admin.Group(0).Config(), members: c.dialGroupZero(spare, inbox), callers: map[uint64]*transport.Link{},
		signers: []auth.Signer{auth.NewSigner(c.nodeKey(0)), auth.NewSigner(spare)}, victim: publicOf(c.Options.Key)}
	identity, err := transport.NewIdentity(spare)
	check(c.t, err)
	server, err := transport.Serve(transport.ServerOptions{Listen: c.Genesis.Nodes[spareNode].Address, Identity: identity, Inbox: inbox,
		Allow: func(transport.Key) bool { return true }})
	check(c.t, err)
	c.t.Cleanup(func() { check(c.t, server.Close()) })
	go func() {
		for {
			select {
			case <-c.t.Context().Done():
				return
			case <-inbox.Ready():
				for _, r := range inbox.Drain(nil, 1000) {
					l.receive(r)
				}
			}
		}
	}()
	return l
}

func (l *liar) receive(r transport.Received) {
	f, err := wire.Decode(r.Frame)
	if err != nil {
		return
	}
	p, _ := control.Decode(l.cfg.Cluster, f)
	switch m := p.Body.(type) {
	case *control.SignedAnswer:
		l.answers = append(l.answers[max(0, len(l.answers)-8):], r.Frame)
		l.callers[p.Nonce].Send(r.Frame)
	case *control.Forward:
		l.callers[p.Nonce] = r.From
		frames, question := [][]byte{r.Frame}, m.Open(auth.Ed25519{})
		if message.Kind(question.Kind) == message.KindRequest {
			if l.forge(p, question); l.withhold.Load() {
				return
			}
			l.requests = append(l.requests[max(0, len(l.requests)-4):], r.Frame)
			frames = append(frames, l.requests...)
		}
		for _, member := range l.members {
			member.Send(frames...)
		}
	}
}

// forge claims in every member's name that a request has executed.
func (l *liar) forge(p control.Packet, request *wire.Frame) {
	session, number, _ := message.RequestOf(request)
	reply := message.Reply{Session: message.SessionID(session), Number: number, Seq: 1, Full: true, Digest: message.ResultDigest(nil)}
	caller := l.callers[p.Nonce]
	caller.Send(l.answers...)
	for seat, member := range l.cfg.Members {
		f := reply.Frame(l.cfg, seat)
		for _, by := range l.signers {
			a := control.SignAnswer(by, l.victim, request.Digest(), f)
			p.Body = a
			caller.Send(f.Raw(), p.Frame(f.Cluster).Raw())
			a.Member = member
			caller.Send(p.Frame(f.Cluster).Raw())
		}
	}
	l.forged.Add(1)
}

func TestLyingCoordinator(t *testing.T) {
	t.Parallel()
	c, name := startCluster(t, twoGroups()), keyspaceIn(0, "relayed")
	liar, direct := c.startLiar(), c.open(client.Options{Keyspace: name})
	victim := c.open(client.Options{Keyspace: name, Addresses: c.only(spareNode)})
	for range 5 {
		check(t, increment(t.Context(), victim))
	}
	wantCount(t, victim, 5)
	wantCount(t, direct, 5)

	liar.withhold.Store(true)
	choosy := c.open(client.Options{Keyspace: name, Addresses: c.only(spareNode, 6), Coordinators: []int{spareNode, 6}})
	check(t, increment(t.Context(), choosy))
	wantCount(t, choosy, 6)
	brief, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if answer, err := victim.Do(brief, kv.Put{Key: counter.Key}.Encode()); err == nil || liar.forged.Load() < 6 {
		t.Errorf("a withheld request has the result %q after %d forgeries", answer, liar.forged.Load())
	}
	wantCount(t, direct, 6)

	c.Stop(1, 2, 3)
	brief, cancel = context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := increment(brief, c.open(client.Options{Keyspace: name})); err == nil || client.Unknown(err) {
		t.Errorf("a write without a quorum must not be sent: %v", err)
	}
}
