package conn

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// repeats returns the members to which a loop repeats its request within 500 ms, which is before a blind repeat.
func (l *loop) repeats() (seats []int) {
	for now := range message.Ticks(50) {
		l.step(l.core, now, nil)
		for _, s := range l.eff.Sends {
			seats = append(seats, s.To)
		}
	}
	return seats
}

// firstRepeatGoesTo sends a request, gives a sign of loss, and checks which member gets the first repeat.
// Without a sign, that is the one which the check of a silent group picks, so the tests try each seat.
func firstRepeatGoesTo(t *testing.T, l *loop, seat int, sign func()) {
	t.Helper()
	l.send(t, &Call{Op: []byte("op"), deadline: 1000, done: make(chan Outcome, 1)})
	l.r.sendRequests()
	sign()
	if got := l.repeats(); len(got) == 0 || got[0] != seat || slices.Contains(got, message.ToAll) {
		t.Errorf("the request is repeated to %v, want first to %d", got, seat)
	}
}

// A lease of kv.MinTTL has 1.3 s left when it is renewed, but the call has the client's timeout.
func TestRenewalOfAnUnknownLeaseIsRepeatedWithoutASignOfLoss(t *testing.T) {
	for kind, want := range map[KeepAlives]bool{UntimedKeepAlives: true, TimedKeepAlives: false} {
		l := newLoop(testLoop(t).r.Bind(Binding{Keyspace: "k", KeepAlives: kind}))
		l.send(t, &Call{Op: []byte("renew"), deadline: 500, done: make(chan Outcome, 1)})
		if got := l.repeats(); slices.Contains(got, message.ToAll) != want {
			t.Errorf("a renewal of kind %d is repeated to %v", kind, got)
		}
	}
}

func TestRequestIsRepeatedToAMemberThatDoesNotServeTheGroup(t *testing.T) {
	for seat := range 4 {
		l := testLoop(t)
		l.r.loops = []*loop{l}
		firstRepeatGoesTo(t, l, seat, func() {
			refusal := control.Packet{Body: &control.Refusal{Reason: control.NotServed, Keyspace: l.s.Name}}
			l.r.receive(nil, l.m.Config.Members[seat], refusal.Frame(l.m.Config.Cluster))
		})
	}
}

func TestRequestIsRepeatedToAMemberWhoseSendQueueWasFull(t *testing.T) {
	for seat := range 4 {
		g := newSilentGroup(t)
		l := testLoop(t) // nothing flushes its batch
		l.m.links = g.Members().links
		for size := 16 << 10; size > 0; size /= 2 {
			for l.r.sends.Offer(l.m.links[seat], make([]byte, size)) {
			}
		}
		firstRepeatGoesTo(t, l, seat, func() {})
	}
}
