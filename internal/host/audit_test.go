package host

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/trail"
)

type auditTrail struct {
	ordered []string
	denied  []trail.Kind
	reads   int
}

func (a *auditTrail) Transferred(_, _ uint64) {}

func (a *auditTrail) Executed(s *trail.Slot) {
	for _, e := range s.Events {
		a.ordered = append(a.ordered, fmt.Sprintf("%s=%s %v", e.Op, e.Result, e.Refusal == trail.Denied))
	}
}

func (a *auditTrail) Observed(_ uint64, e trail.Event) {
	if e.Refusal == trail.Denied {
		a.denied = append(a.denied, e.Kind)
	} else if e.Kind == trail.Read {
		a.reads++
	}
}

func TestAuditSeesEachCommittedOperationOnce(t *testing.T) {
	l, a := newLone(t), &auditTrail{}
	x := l.host.exec
	x.Audit = a
	l.done(l.request(1, 1, 0, "a"), "a")
	request := func(ops ...string) *message.Request {
		m, err := message.Decode(l.cfg, l.request(1, 2, 0, ops...))
		if err != nil {
			t.Fatal(err)
		}
		q, _ := m.Request()
		return q
	}
	dropped, batched := request("x"), request("b", "c")
	slot := &pbft.Ordered{Seq: message.Seq(l.host.state.Seq + 1), Time: l.wall, Requests: []*message.Request{dropped}}
	if len(x.Tentative(slot)) != 1 {
		t.Fatal("no tentative execution")
	}
	l.client = directorytest.Signer(9)
	slot.Requests = []*message.Request{batched, batched, request("d")}
	x.Execute(slot)
	if want := []string{"a=a false", "b=ab false", "c=abc false", "d= true"}; !slices.Equal(a.ordered, want) {
		t.Errorf("got %q, want %q", a.ordered, want)
	}
}

type discardingOutbox struct{ Outbox }

func (discardingOutbox) ToClient(auth.PublicKey, *wire.Frame) {}

func TestAuditSeesDenialsOnEveryPath(t *testing.T) {
	l, a := newLone(t), &auditTrail{}
	l.machine = peeker{}
	l.open(false)
	l.client = directorytest.Signer(9)
	h, key, keyspace := l.host, l.client.Public(), []byte("space")
	h.o.Audit, h.exec.Audit = a, a
	l.peek("get")
	h.outbox = discardingOutbox{l}
	l.round(l.request(1, 1, 0, "a"))
	h.watchers.add(key, &message.Watch{Keyspace: keyspace})
	h.Plane().Prove(key, 1, &control.Query{Keyspace: keyspace, Principal: key}, h.Plane().State().Policy)
	h.auditGuest(key, &message.StateFetch{})
	if want := []trail.Kind{trail.Read, trail.Operation, trail.Watch, trail.VerifiedRead, trail.StateRead}; !slices.Equal(a.denied, want) {
		t.Errorf("got %v, want %v", a.denied, want)
	}
}
