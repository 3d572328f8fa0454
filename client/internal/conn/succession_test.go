package conn

import (
	"errors"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// successorOf returns the genesis of a restore of the router's cluster, and its routes.
func successorOf(t *testing.T, r *Router, complete bool) (files.Lineage, *route.Table) {
	g := testGenesis(4)
	g.Created, g.Operators, g.Nodes[3].Address = "2026-11-25T10:00:00Z", []string{publicHex(101)}, "127.0.0.1:7500"
	g.Recover(r.Genesis().ID(), message.Checkpoint{Seq: 7})
	g.Recovered.Complete = complete
	g.Sign(auth.NewSigner(testKey(101)))
	return files.Lineage{g}, route.NewTable(testOptions(t, g).Known, auth.Ed25519{})
}

func TestOneAddressDoesNotVouchForASuccessor(t *testing.T) {
	const old0, old1, moved, forwarded = "127.0.0.1:7400", "127.0.0.1:7401", "127.0.0.1:7500", "127.0.0.1:7600"
	for _, c := range []struct {
		given     string
		addresses []string
		want      bool
	}{
		{"", []string{old0}, false},
		{"", []string{old0, moved}, false},
		{"", []string{old0, old1}, true},
		{moved, []string{moved}, true},
		{moved, []string{old0}, false},
		{old0, []string{old0}, false},
		{forwarded, []string{forwarded}, false},
	} {
		r := testLoop(t).r
		r.pool.override = map[int]string{3: c.given}
		l, _ := successorOf(t, r, false)
		if got := r.vouched(sighting{l, c.addresses}); got != c.want {
			t.Errorf("given %q, seen at %v: vouched is %v", c.given, c.addresses, got)
		}
	}
}

func TestSentWritesAreNotRepeatedInASuccessor(t *testing.T) {
	for _, complete := range []bool{false, true} {
		l := testLoop(t)
		r, old := l.r, l.core
		r.loops = append(r.loops, l)
		call := func(read bool) *Call {
			return &Call{Op: []byte("op"), Read: read, deadline: 1000, done: make(chan Outcome, 1)}
		}
		sent, read, queued := call(false), call(true), call(false)
		l.token++
		l.calls[l.token] = read // a read that had to be ordered
		l.core.Submit(l.token, read.Op, read.deadline)
		l.send(t, sent)
		l.start(queued)
		l.s.Fresh.Agreed(l.s.Fresh.Mark(), 9, true)
		r.succeed(successorOf(t, r, complete))

		if len(sent.done) == 0 {
			t.Fatal("the write that was sent goes on")
		}
		if e, _ := errors.AsType[*Error]((<-sent.done).Err); e == nil || e.Outcome != session.OutcomeUnknown {
			t.Errorf("the write that was sent ends with %v", e)
		}
		if len(l.held) != 2 || l.held[0] != queued || l.held[1] != read || len(l.calls)+len(l.over) > 0 {
			t.Errorf("held %v, under way %v", l.held, l.calls)
		}
		if l.core == old || l.core.Config().Cluster != r.Genesis().ID() {
			t.Error("the session has not changed")
		}
		if rolledBack, forgot := l.s.RolledBack(0) != nil, r.floors.byName["k"].Seen() == 0; rolledBack == complete || forgot == complete {
			t.Errorf("complete %v: watches end %v, revisions are forgotten %v", complete, rolledBack, forgot)
		}
		before := r.table.Policy()
		stale := testOptions(t, testGenesis(4)).Known
		stale.Policy.Number = 9
		if r.Adopt(stale.Snapshot, stale.Epoch); r.table.Policy() != before {
			t.Error("the directory of the predecessor is adopted")
		}
	}
}

func TestFollowingNeedsSignaturesAndAddresses(t *testing.T) {
	r := testLoop(t).r
	l, _ := successorOf(t, r, false)
	vouched := true
	try := func() error { return r.mayFollow(l, func() bool { return vouched }) }
	if try() == nil {
		t.Error("the signature of a stranger suffices")
	}
	r.table.Policy().Operators = []auth.PublicKey{auth.NewSigner(testKey(101)).Public()}
	if err := try(); err != nil {
		t.Error(err)
	}
	if vouched = false; !errors.Is(try(), errNotVouched) {
		t.Error("a signed genesis alone suffices")
	}
}

func TestClientStaysUntilTheSuccessorAnswers(t *testing.T) {
	r := testLoop(t).r
	own := r.Genesis()
	l, _ := successorOf(t, r, false)
	for id := range l[0].Nodes {
		l[0].Nodes[id].Address = testport.Address(t)
	}
	l[0].Sign(auth.NewSigner(testKey(101)))
	r.table.Policy().Operators = []auth.PublicKey{auth.NewSigner(testKey(101)).Public()}
	close(r.stop) // instead of the timeout
	if err := r.follow(l, func() bool { return true }); !errors.Is(err, errNotServing) || r.Genesis() != own {
		t.Errorf("got %v", err)
	}
}

// Two nodes of six may be a zone that has fallen silent.
func TestRunningClientAsksForChangedOperators(t *testing.T) {
	g := dialSilentGroup(t, 6, func(int) {})
	g.AwaitLinks(g.ctx)
	r := g.Router
	r.pollOperators(time.Now().Add(operatorsPoll))
	for asked := 0; asked < 3; {
		select {
		case <-g.inbox.Ready():
		case <-g.ctx.Done():
			t.Fatalf("%d nodes were asked for the policy", asked)
		}
		for _, x := range g.inbox.Drain(nil, 100) {
			f, err := wire.Decode(x.Frame)
			if err != nil {
				t.Fatal(err)
			}
			switch p, _ := control.Decode(f.Cluster, f); p.Body.(type) { // other frames have no body
			case *control.Hello:
				p.Body = &control.Hello{Version: 9}
				x.From.Send(p.Frame(f.Cluster).Raw())
			case *control.GetRoute:
				asked++
			}
		}
	}
}
