package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// waitingBackup is a backup with one pending request, which its primary does not order.
type waitingBackup struct {
	*Replica
	now, relayedAt message.Ticks
}

func newWaitingBackup(t *testing.T, timeout message.Ticks) *waitingBackup {
	w := newWorld(4)
	b := &waitingBackup{Replica: w.replica(1, nil)}
	b.SetViewTimeout(timeout)
	b.pass(1)
	q := message.NewRequest(w.cfg, w.client, message.Request{Keyspace: []byte("k"), Number: 1, Session: message.SessionID{1}}, [][]byte{[]byte("x")})
	b.Step(Received{FromClient, w.msg(t, q.Frame())}, &Effects{})
	return b
}

// pass lets some ticks go by in one step.
func (b *waitingBackup) pass(ticks message.Ticks) {
	b.now += ticks
	b.Step(Clock{b.now, 1}, &Effects{})
	if e := b.pool.oldest(); e != nil && b.relayedAt == 0 {
		b.relayedAt = e.relayed
	}
}

// runUntil ticks until some time, or until the backup leaves the view.
func (b *waitingBackup) runUntil(end message.Ticks) {
	for b.now < end && b.view == 0 {
		b.pass(1)
	}
}

// The backup's process pauses just before the relay is due [I9].
func TestPrimaryGetsHalfATimeoutAfterARelay(t *testing.T) {
	const timeout = 40
	for pause := message.Ticks(1); pause <= 2*timeout; pause++ {
		b := newWaitingBackup(t, timeout)
		b.runUntil(timeout / 2)
		b.pass(pause)
		if b.runUntil(10 * timeout); b.now != b.relayedAt+timeout/2 {
			t.Errorf("I9: after a pause of %d ticks it relayed at %d, and left at %d", pause, b.relayedAt, b.now)
		}
	}
}

func TestLowerTimeoutSparesTheRunningTimer(t *testing.T) {
	const base = 10
	for name, lower := range map[string]func(*waitingBackup){
		"a checkpoint":    func(b *waitingBackup) { b.SkipCheckpoint() },
		"a new base":      func(b *waitingBackup) { b.monitor.timeout = b.p.ViewTimeout; b.SetViewTimeout(base / 2) },
		"two checkpoints": func(b *waitingBackup) { b.SkipCheckpoint(); b.pass(1); b.SkipCheckpoint() },
	} {
		for at := message.Ticks(2); at < 4*base; at++ {
			b := newWaitingBackup(t, base)
			b.monitor.timeout = 4 * base
			b.runUntil(at)
			lower(b)
			if b.runUntil(10 * base); b.relayedAt != 1+2*base || b.now != 1+4*base {
				t.Errorf("I9: with %s at %d it relayed at %d, and left at %d", name, at, b.relayedAt, b.now)
			}
		}
	}
	m := testMonitor()
	m.timeout *= 2
	m.holdLimit(1, false)
	m.shrink(1)
	if m.holdLimit(2, false); m.limit() != m.p.ViewTimeout {
		t.Errorf("the next timer has a limit of %d ticks", m.limit())
	}
}

// The work that began the timer is done while the backup waits for the new view.
func TestViewChangeKeepsItsLimit(t *testing.T) {
	const base = 10
	b := newWaitingBackup(t, base)
	b.runUntil(10 * base)
	b.pass(1)
	b.SkipCheckpoint()
	b.monitor.restart(b.now)
	if b.pass(1); b.active || b.monitor.timeout != base || b.monitor.limit() != 2*base {
		t.Errorf("I9: the timeout is %d ticks, and the limit of the view change %d", b.monitor.timeout, b.monitor.limit())
	}
}

// A client keeps replacing the oldest request, so each tick finds one that has not been relayed.
func TestReplacedRequestsProlongTheTimerOnce(t *testing.T) {
	m := testMonitor()
	for now := message.Ticks(1); m.checkTimeout(now, backlog{oldest: &entry{arrived: 1}}, false)&actSuspect == 0; now++ {
		if now > m.timeout {
			t.Fatal("I9: a silent primary keeps its view")
		}
	}
}

// The backup's clock was behind, so the requests of a probation have waited for its own vote.
func TestCorrectedClockEndsAProbation(t *testing.T) {
	bound := message.Defaults().TimeBound
	for step, want := range map[int64]message.View{bound: 1, bound + 1: 0, -bound: 1, -bound - 1: 0} {
		b := newWaitingBackup(t, message.Defaults().ViewTimeout)
		b.monitor.period = period{probation: true, probedAt: 1, samples: b.p.ViewTimeout, lastAt: 1, lateAt: 1, all: tally{waits: 1000}}
		for id := range 3 {
			b.monitor.statusAnswered(1, id)
		}
		b.Step(Clock{b.now, 1 + step}, &Effects{})
		if b.Step(Clock{b.now + 1, 1 + step}, &Effects{}); b.view != want {
			t.Errorf("I9: after a step of %d ms it is in view %d, want %d", step, b.view, want)
		}
	}
}
