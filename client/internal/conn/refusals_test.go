package conn

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/internal/transport"
)

func TestOpenRefusesInvalidOptions(t *testing.T) {
	for want, edit := range map[string]func(*Options){
		"keyspace":      func(o *Options) { o.Keyspace = strings.Repeat("k", message.MaxKeyspace+1) },
		"the trust age": func(o *Options) { o.TrustAge = -time.Hour },
	} {
		o := testOptions(t, testGenesis(4))
		edit(&o)
		if _, err := newRouter(o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// A verified read needs no quorum, so only this check keeps it from believing members that were replaced long ago.
func TestKeyspaceIsUnusableAfterTheTrustAge(t *testing.T) {
	s := testLoop(t).s
	s.Router.trust.age = time.Hour
	for age, want := range map[time.Duration]error{time.Minute: nil, 2 * time.Hour: ErrTrustExpired} {
		s.Router.trust.confirmed.Store(time.Now().Add(-age).UnixMilli())
		if err := s.Check(); !errors.Is(err, want) {
			t.Errorf("confirmed %v ago: %v", age, err)
		}
	}
}

func TestWriteThatLosesItsPermissionMayStillExecute(t *testing.T) {
	for read, want := range map[bool]session.Outcome{false: session.OutcomeUnknown, true: session.OutcomeNotDone} {
		l := testLoop(t)
		k := &Call{Op: []byte("op"), Read: read, deadline: 1000, done: make(chan Outcome, 1)}
		l.send(t, k)
		k.token, l.r.trust.age = l.token, time.Hour // never confirmed
		l.enforce()
		if e, _ := errors.AsType[*Error]((<-k.done).Err); e == nil || e.Outcome != want || !errors.Is(e, ErrTrustExpired) {
			t.Errorf("read %t: %+v", read, e)
		}
	}
}

func TestOnlyMembersCanReportDamagedStores(t *testing.T) {
	checkStateRefusal(t, control.Damaged, "are damaged")
}

func TestOnlyMembersCanReportThatStatesDiffer(t *testing.T) {
	checkStateRefusal(t, control.Diverged, control.StatesDiffer)
}

// checkStateRefusal checks that an error names a cause only if f+1 members have given it.
func checkStateRefusal(t *testing.T, why control.Reason, cause string) {
	for name, x := range map[string]struct {
		keys  []int
		group uint64
		want  bool
	}{
		"two members":      {[]int{0, 1}, 0, true},
		"one member":       {[]int{0, 0}, 0, false},
		"a stranger":       {[]int{0, 9}, 0, false},
		"of another group": {[]int{0, 1}, 1, false},
	} {
		l := testLoop(t)
		l.r.loops = []*loop{l}
		k := &Call{Op: []byte("op"), deadline: 1000, done: make(chan Outcome, 1)}
		l.send(t, k)
		for _, key := range x.keys {
			refusal := control.Packet{Group: x.group, Body: &control.Refusal{Reason: why, Keyspace: l.s.Name}}
			l.r.receive(nil, auth.NewSigner(testKey(key)).Public(), refusal.Frame(l.m.Config.Cluster))
		}
		l.step(l.core, k.deadline+1, nil)
		if err := (<-k.done).Err; strings.Contains(err.Error(), cause) != x.want {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Otherwise whoever has the operators' keys could lead the clients of a healthy cluster away.
func TestClientOfALiveClusterFollowsNoSuccessor(t *testing.T) {
	r := newSilentGroup(t).Router
	l, _ := successorOf(t, r, false)
	r.routing.Lock()
	defer r.routing.Unlock()
	r.table.Policy().Operators = []auth.PublicKey{auth.NewSigner(testKey(101)).Public()}
	if err := r.mayFollow(l, func() bool { return true }); !errors.Is(err, errStillAlive) {
		t.Errorf("got %v", err)
	}
}

func TestSubscriptionEndsWhenTheMembersRefuseIt(t *testing.T) {
	g := newSilentGroup(t)
	x := g.Subscribe(g.ctx, subscription.Options{Op: []byte("op"), Ranges: []changes.Span{changes.SpanOf([]byte("k"), nil)}, Window: subscription.MinWindow, From: 1}, false)
	x.check() // the members are asked
	for seat := range 4 {
		g.answer(seat, control.Packet{Nonce: x.nonce, Body: &control.Refusal{Reason: control.NotServed, Keyspace: g.Name}}.Frame(x.m.Config.Cluster))
	}
	if x.Settled.Err() == nil {
		t.Error("the subscription still waits for the members")
	}
}

func TestRefusedKeyIsToldSo(t *testing.T) {
	genesis := testGenesis(4)
	for id := range genesis.Nodes {
		identity, err := transport.NewIdentity(testKey(id))
		if err != nil {
			t.Fatal(err)
		}
		server, err := transport.Serve(transport.ServerOptions{Listen: "127.0.0.1:0", Identity: identity, Inbox: transport.NewInbox(0), Allow: func(transport.Key) bool { return false }})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = server.Close() })
		genesis.Nodes[id].Address = server.Addr().String()
	}
	s, err := Open(testOptions(t, genesis))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Router.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for s.Members().failing(transport.Unwelcome, 0) < 4 && s.Router.Rest(ctx) {
	}
	if err := s.ExplainSilence(); !errors.Is(err, ErrDenied) {
		t.Errorf("a question fails with %v", err)
	}
	l := newLoop(s)
	s.Router.routing.Lock()
	defer s.Router.routing.Unlock()
	if err := l.notSent(); !errors.Is(err, ErrDenied) {
		t.Errorf("an operation fails with %v", err)
	}
}

// A node may keep its key in a cluster that was restored from this one.
func TestAnswersOfAnotherClusterAreIgnored(t *testing.T) {
	l := testLoop(t)
	l.r.loops = []*loop{l}
	for _, member := range l.m.Config.Members {
		l.r.receive(nil, member, control.Packet{Body: &control.Refusal{Reason: control.Denied, Keyspace: l.s.Name}}.Frame(wire.Digest{9}))
	}
	if l.r.heard || len(l.obstacles.reasons) > 0 {
		t.Errorf("the genesis counts as confirmed: %t; the obstacles are %v", l.r.heard, l.obstacles.reasons)
	}
}
