package conn

import (
	"errors"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
)

func TestTimeoutNamesItsCause(t *testing.T) {
	causes := []string{"no space", "clock", "moving", "policy"}
	for _, x := range []struct {
		name   string
		status message.ReplyStatus
		reason control.Reason
		from   int // replicas that send the reason
		opened bool
		want   string
	}{
		{name: "full disks", status: message.NoSpace, want: "no space"},
		{name: "a fast clock", status: message.Refused, want: "clock"},
		{name: "a fast clock and a liar", status: message.Refused, reason: control.NotServed, from: 1, want: "clock"},
		{name: "a move", status: message.Refused, reason: control.NotServed, from: 2, want: "moving"},
		{name: "throttling", status: message.Refused, reason: control.Throttled, from: 2, want: "moving"},
		{name: "a lagging policy", status: message.Refused, reason: control.Denied, from: 2, want: "policy"},
		{name: "an open session", status: message.Refused, opened: true},
	} {
		l := testLoop(t)
		l.r.loops, l.obstacles.sessionOpen = []*loop{l}, x.opened
		k := &Call{Op: []byte("op"), deadline: 1000, done: make(chan Outcome, 1)}
		l.answer(l.send(t, k), x.status)
		for _, member := range l.m.Config.Members[:x.from] {
			l.r.receive(nil, member, control.Packet{Body: &control.Refusal{Reason: x.reason, Keyspace: l.s.Name}}.Frame(l.m.Config.Cluster))
		}
		if x.from > 0 && !l.r.heard {
			t.Errorf("%s: the nodes have answered, and the genesis is still in doubt", x.name)
		}
		l.step(l.core, k.deadline+1, nil)
		err := (<-k.done).Err
		for _, cause := range causes {
			if strings.Contains(err.Error(), cause) != (cause == x.want) {
				t.Errorf("%s: %v", x.name, err)
			}
		}
		if e, ok := errors.AsType[*Error](err); !ok || e.Outcome != session.OutcomeUnknown || errors.Is(err, ErrNoSpace) {
			t.Errorf("%s: the request may still execute, but the error is %v", x.name, err)
		}
	}
}

func TestBlockedOperationPointsToLocks(t *testing.T) {
	for _, x := range []struct {
		read       bool
		core, want session.Outcome
	}{{false, session.OutcomeNotDone, session.OutcomeNotDone}, {false, session.OutcomeUnknown, session.OutcomeUnknown}, {true, session.OutcomeUnknown, session.OutcomeNotDone}} {
		e := testLoop(t).failure(&Call{Read: x.read}, session.Completion{Outcome: x.core, Status: message.Busy, Blocked: true})
		if e.Outcome != x.want || !strings.Contains(e.Cause, "lock") || !strings.Contains(e.Next, "tagma doctor") {
			t.Errorf("%+v: %v", x, e)
		}
	}
}

func TestRefusalForAnotherGroupBlamesNoMove(t *testing.T) {
	l := testLoop(t)
	l.r.loops = []*loop{l}
	k := &Call{Op: []byte("op"), deadline: 1000, done: make(chan Outcome, 1)}
	l.send(t, k)
	for _, member := range l.m.Config.Members {
		refusal := control.Packet{Group: 1, Body: &control.Refusal{Reason: control.NotServed}}
		l.r.receive(nil, member, refusal.Frame(l.m.Config.Cluster))
	}
	l.step(l.core, k.deadline+1, nil)
	if err := (<-k.done).Err; strings.Contains(err.Error(), "moving") {
		t.Error(err)
	}
}
