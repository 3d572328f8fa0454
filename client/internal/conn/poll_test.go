package conn

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
)

// silentGroup is a session with four connected members, in whose place the test answers.
type silentGroup struct {
	*Keyspace
	t     *testing.T
	ctx   context.Context // ends only if the test hangs
	inbox *transport.Inbox
}

func newSilentGroup(t *testing.T) *silentGroup {
	g := dialSilentGroup(t, 4, func(int) {})
	g.AwaitLinks(g.ctx)
	return g
}

// dialSilentGroup does not wait for the links. A member greets the client once greet has returned.
func dialSilentGroup(t *testing.T, size int, greet func(seat int)) *silentGroup {
	genesis, inbox := testGenesis(size), transport.NewInbox(0)
	for id := range genesis.Nodes {
		identity, err := transport.NewIdentity(testKey(id))
		if err != nil {
			t.Fatal(err)
		}
		server, err := transport.Serve(transport.ServerOptions{Listen: "127.0.0.1:0", Identity: identity, Inbox: inbox, Allow: func(transport.Key) bool { greet(id); return true }})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = server.Close() })
		genesis.Nodes[id].Address = server.Addr().String()
	}
	o := testOptions(t, genesis)
	o.Timeout = time.Hour
	s, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Router.Close)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return &silentGroup{s, t, ctx, inbox}
}

// start asks in the background, and returns a function that waits for the end of that.
func (g *silentGroup) start(ask func()) (wait func()) {
	var asking sync.WaitGroup
	asking.Go(ask)
	return func() {
		g.t.Helper()
		asking.Wait()
		if g.ctx.Err() != nil {
			g.t.Fatal("the question has waited until its deadline")
		}
		if len(g.pending()) > 0 {
			g.t.Error("the question is still registered")
		}
	}
}

func (g *silentGroup) pending() (ids []questionID) {
	qs := &g.Router.questions
	qs.mu.Lock()
	defer qs.mu.Unlock()
	for id := range qs.byID {
		ids = append(ids, id)
	}
	return ids
}

// asked waits until a question has been sent over a link, or to the current members.
func (g *silentGroup) asked() questionID {
	g.t.Helper()
	for {
		select {
		case <-g.inbox.Ready():
			g.inbox.Drain(nil, perRound)
		case <-g.ctx.Done():
			g.t.Fatal("the members are not asked")
		}
		for _, id := range g.pending() {
			if id.link != nil || id.members == g.Members().Config {
				return id
			}
		}
	}
}

// answer hands the router a frame as if a member had sent it.
func (g *silentGroup) answer(seat int, f *wire.Frame) {
	from := g.Members().Peers[seat]
	g.Router.routing.Lock()
	defer g.Router.routing.Unlock()
	g.Router.receive(from.Link, from.key, f)
}

func TestQuestionsEndWithTheirContextAndWithTheRouter(t *testing.T) {
	for name, ask := range map[string]func(context.Context, *Keyspace){
		"probe":  func(ctx context.Context, s *Keyspace) { s.Probe(ctx, nil) },
		"query":  func(ctx context.Context, s *Keyspace) { s.Query(ctx, []byte("op"), 0) },
		"survey": func(ctx context.Context, s *Keyspace) { s.Survey(ctx, [][]byte{[]byte("op")}) },
		"exchange": func(ctx context.Context, s *Keyspace) {
			if m, err := s.Exchange(ctx, s.Members().Peers[0].Link, 0, &control.Hello{}); err == nil {
				t.Errorf("a silent node has answered %v", m)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := newSilentGroup(t)
			ctx, cancel := context.WithCancel(g.ctx)
			wait := g.start(func() { ask(ctx, g.Keyspace) })
			g.asked()
			cancel()
			wait()

			wait = g.start(func() { ask(g.ctx, g.Keyspace) })
			g.asked()
			g.Router.Close()
			wait()
		})
	}
}

func TestExchangeTakesOnlyTheAnswerOfItsNode(t *testing.T) {
	g := newSilentGroup(t)
	var got control.Message
	wait := g.start(func() { got, _ = g.Exchange(g.ctx, g.Members().Peers[0].Link, 0, &control.Hello{}) })
	packet, cluster := control.Packet{Nonce: g.asked().nonce, Body: &control.GetCheckpoint{}}, g.Members().Config.Cluster
	g.answer(1, packet.Frame(cluster))
	g.Router.notify() // as after a change of any link
	g.asked()         // it asks again
	packet.Body = &control.Hello{}
	g.answer(0, packet.Frame(cluster))
	wait()
	if _, ok := got.(*control.Hello); !ok {
		t.Errorf("the answer is a %T", got)
	}
}

func TestQueryGivesTheLastMemberOnlyTheGrace(t *testing.T) {
	g := newSilentGroup(t)
	var got []Answer
	wait := g.start(func() { got = g.Query(g.ctx, []byte("op"), time.Millisecond) })
	id := g.asked()
	for seat := range 3 {
		g.answer(seat, (&message.ReadAnswer{Nonce: id.nonce}).Frame(id.members, seat))
	}
	wait()
	for seat, a := range got {
		if a.arrived() != (seat < 3) {
			t.Errorf("seat %d: %+v", seat, a)
		}
	}
}

func TestQueryWaitsForASlowHandshake(t *testing.T) {
	slow, finish := context.WithCancel(t.Context())
	defer finish()
	g := dialSilentGroup(t, 4, func(int) { <-slow.Done() })
	var got []Answer
	wait := g.start(func() { got = g.Query(g.ctx, []byte("op"), time.Hour) })
	g.Settle(g.ctx) // which gives up on the handshakes
	finish()
	id := g.asked()
	for seat := range 4 {
		g.answer(seat, (&message.ReadAnswer{Nonce: id.nonce}).Frame(id.members, seat))
	}
	wait()
	for seat, a := range got {
		if !a.arrived() {
			t.Errorf("seat %d: %+v", seat, a)
		}
	}
}

func TestSurveyDoesNotTakeBusyForAnOutcome(t *testing.T) {
	g := newSilentGroup(t)
	var got []Answer
	wait := g.start(func() { got = g.Survey(g.ctx, [][]byte{[]byte("op")})[0] })
	id := g.asked()
	for seat := range 4 {
		for _, status := range []message.ReplyStatus{message.Busy, message.Done} {
			g.answer(seat, (&message.Reply{Session: id.session, Number: 1, Status: status}).Frame(id.members, seat))
		}
	}
	wait()
	if agreed, liars := Agreed(got, 2); agreed == nil || agreed.Status != message.Done || len(liars) > 0 {
		t.Errorf("agreed %+v, liars %v", agreed, liars)
	}
}

func TestNewMembersAreAskedAgain(t *testing.T) {
	g := newSilentGroup(t)
	var got []Answer
	wait := g.start(func() { got = g.Probe(g.ctx, nil) })
	old, first := g.asked().members, g.Members().Placement
	next := first.Replace(3, placement.Node{Key: auth.NewSigner(testKey(13)).Public(), Address: first.Nodes[3].Address})
	g.answer(0, (&message.Epochs{Closings: []*message.Closing{ended(old, next, next.Digest(), 0, 1, 2)}}).Frame(old))
	id := g.asked()
	for seat := range 3 {
		g.answer(seat, (&message.Report{Nonce: id.nonce}).Frame(id.members, seat))
	}
	wait()
	if id.members.Epoch != 1 || got[0].Report == nil || got[3].Sent {
		t.Errorf("epoch %d: %+v", id.members.Epoch, got)
	}
}
