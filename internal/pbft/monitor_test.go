package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// testMonitor watches the primary of four replicas, with a timeout of 50 ticks.
func testMonitor() *primaryMonitor {
	p := message.Defaults()
	m := newPrimaryMonitor(&p, 4)
	return &m
}

func TestMonitorTimeout(t *testing.T) {
	const now = 100
	for _, c := range []struct {
		name    string
		backlog backlog
		start   message.Ticks
		inGrace bool
		want    action
	}{
		{name: "nothing waits"},
		{name: "just under T/2", backlog: backlog{oldest: &entry{arrived: 76}}},
		{name: "T/2", backlog: backlog{oldest: &entry{arrived: 75}}, want: actRelay},
		{name: "relayed, just under T", backlog: backlog{oldest: &entry{arrived: 51, relayed: 76}}},
		{name: "T", backlog: backlog{oldest: &entry{arrived: 50, relayed: 75}}, want: actSuspect},
		{name: "T, never relayed", backlog: backlog{oldest: &entry{arrived: 50}}, want: actRelay},
		{name: "catching up", backlog: backlog{oldest: &entry{arrived: 1}}, inGrace: true, want: actRelay},
		{name: "inherited by a new primary", backlog: backlog{oldest: &entry{arrived: 1}}, start: 90},
		{name: "long queue", backlog: backlog{oldest: &entry{arrived: 1, relayed: 26, passed: 2}, progress: 99}},
		{name: "censored", backlog: backlog{oldest: &entry{arrived: 1, relayed: 26, passed: 3}, progress: 99}, want: actSuspect},
		{name: "unfinished slot", backlog: backlog{open: &slot{arrived: 50}}, want: actSuspect},
	} {
		m := testMonitor()
		m.restart(c.start)
		if got := m.checkTimeout(now, c.backlog, c.inGrace); got != c.want {
			t.Errorf("%s: actions %04b, want %04b", c.name, got, c.want)
		}
	}
}

// Clients choose what is pending, so it must not buy a silent primary unbounded time.
func TestLargeRequestsExtendTheTimeoutWithinABound(t *testing.T) {
	for work, want := range map[message.Ticks]message.Ticks{0: 50, 30: 80, 10_000: 250} {
		m, now := testMonitor(), message.Ticks(0)
		for m.checkTimeout(now, backlog{open: &slot{}, work: work}, false)&actSuspect == 0 {
			now++
		}
		if now != want {
			t.Errorf("with %d ticks of work the primary is suspected after %d, want %d", work, now, want)
		}
	}
}

func TestMonitorGrace(t *testing.T) {
	const forEver = 10_000
	for _, c := range []struct {
		name      string
		lag       lag
		executing bool
		want      message.Ticks
	}{
		{"up to date", lagNone, true, 0},
		{"behind by statuses and stuck", lagReported, false, 200},
		{"behind by statuses and executing", lagReported, true, 1600},
		{"below a stable checkpoint", lagCertified, false, forEver},
	} {
		m := testMonitor()
		var ticks, progress message.Ticks
		for ticks < forEver && m.inGrace(ticks+1, progress, c.lag) {
			m.accountGrace(1, c.lag == lagReported)
			if ticks++; c.executing {
				progress = ticks
			}
		}
		if ticks != c.want {
			t.Errorf("%s: the timer was suspended for %d ticks, want %d", c.name, ticks, c.want)
		}
	}
}

// One client sends one request after the other. Each waits for the primary for some
// ticks and then spends some in its slot.
func TestMonitorLatency(t *testing.T) {
	for _, c := range []struct {
		name         string
		wait, inSlot message.Ticks
		peers        int // that answer a probe
		roundTrip    message.Ticks
		want         action
		bytes        int
	}{
		{"quick primary", 1, 1, 3, 1, 0, 0},
		{"everything is slow", 6, 6, 3, 1, 0, 0},
		{"slow primary", 10, 1, 3, 1, actProbe | actSuspect, 0},
		{"distant primary", 10, 1, 3, 10, actProbe, 0},
		{"only f peers answer", 10, 1, 1, 1, actProbe, 0},
		{"few bytes excuse nothing", 6, 1, 3, 1, actProbe | actSuspect, 16 << 10},
		{"a queue on the primary's link", 14, 1, 3, 1, 0, 128 << 10},
		{"no queue explains this much", 35, 1, 3, 1, actProbe | actSuspect, 1 << 20},
	} {
		w := newUnverifiedWorld(4)
		m, q := testMonitor(), message.NewRequest(w.cfg, w.client, message.Request{Keyspace: []byte("k"), Number: 1}, [][]byte{make([]byte, c.bytes+1)})
		e := &entry{request: q, arrived: 1}
		var got action
		var answerAt message.Ticks
		for now := message.Ticks(1); now <= 500; now++ {
			if now == e.arrived+c.wait+c.inSlot {
				m.requestExecuted(q.Client)
				e = &entry{request: q, arrived: now}
			}
			for id := 0; now == answerAt && id < c.peers; id++ {
				m.statusAnswered(now, id)
			}
			e.proposed = now >= e.arrived+c.wait
			m.sample(now, []*entry{e}, nil, 1)
			do := m.checkLatency(now, false)
			if got |= do; do == actProbe {
				answerAt = now + c.roundTrip
			}
		}
		if got != c.want {
			t.Errorf("%s: actions %04b, want %04b", c.name, got, c.want)
		}
	}
}

// A delay counts against the primary after a pause, unless the group was idle for long.
func TestMonitorForgetsOldSamples(t *testing.T) {
	longest := testMonitor().p.ViewMax
	for idle, want := range map[message.Ticks]action{longest - 1: actSuspect, longest: 0} {
		m := testMonitor()
		m.period = period{probation: true, all: tally{waits: 1000}}
		got := m.checkLatency(longest, false)
		for now := range 2 * m.p.ViewTimeout {
			m.period.lateAt = longest + idle + 1 + now
			got |= m.checkLatency(longest+idle+1+now, false)
		}
		if got != want {
			t.Errorf("after %d idle ticks: actions %04b, want %04b", idle, got, want)
		}
	}
}

// A fault has ended in the middle of a probation, and a few requests complete it much later.
func TestMonitorSuspectsOnlyWhileRequestsAreLate(t *testing.T) {
	const roundTrip = 3
	w := newUnverifiedWorld(4)
	q := message.NewRequest(w.cfg, w.client, message.Request{Keyspace: []byte("k"), Number: 1}, [][]byte{{0}})
	for wait, want := range map[message.Ticks]action{roundTrip: 0, roundTrip + 1: actSuspect} {
		m := testMonitor()
		base := m.p.ViewTimeout
		m.period = period{probation: true, probedAt: 1, samples: base - 1, lastAt: base, lateAt: base, all: tally{waits: 1000}}
		for id := range 3 {
			m.statusAnswered(1+roundTrip, id)
		}
		var got action
		for now := 2 * base; m.period.probation; now += base {
			m.sample(now, []*entry{{request: q, arrived: now - wait, forwarded: now - wait}}, nil, 1)
			m.requestExecuted(q.Client)
			got |= m.checkLatency(now, false)
		}
		if got != want {
			t.Errorf("requests wait for %d ticks: actions %04b, want %04b", wait, got, want)
		}
	}
}

// slowProbation returns a monitor whose probation is slow on average and lacks only the sample at now.
func slowProbation(now, roundTrip message.Ticks, backoff int) *primaryMonitor {
	m := testMonitor()
	m.backoff = backoff
	m.period = period{probation: true, probedAt: 1, samples: m.p.ViewTimeout<<backoff - 1, lastAt: now - 1, all: tally{waits: 1000, done: 100}}
	for id := range 3 {
		m.statusAnswered(1+roundTrip, id)
	}
	return m
}

func TestWhichRequestsCountAsLate(t *testing.T) {
	const now, roundTrip = 1000, 3
	w := newUnverifiedWorld(4)
	q := message.NewRequest(w.cfg, w.client, message.Request{Keyspace: []byte("k"), Number: 1}, [][]byte{{0}})
	waiting := func(sinceArrived, sinceForwarded message.Ticks) *entry {
		return &entry{request: q, arrived: now - sinceArrived, forwarded: now - sinceForwarded}
	}
	for _, c := range []struct {
		name    string
		pending []*entry
		busy    bool
		want    action
	}{
		{"an outlier of a busy client", []*entry{waiting(100, 100)}, true, actSuspect},
		{"a shorter wait of a busy client", []*entry{waiting(10, 10)}, true, 0},
		{"a late request before a timely one", []*entry{waiting(10, 10), waiting(1, 1)}, false, actSuspect},
		{"an old request that was just forwarded", []*entry{waiting(10, 1)}, false, 0},
	} {
		m := slowProbation(now, roundTrip, 0)
		m.sample(now, c.pending, map[auth.PublicKey]bool{q.Client: c.busy}, 1)
		if got := m.checkLatency(now, false); got != c.want {
			t.Errorf("%s: actions %04b, want %04b", c.name, got, c.want)
		}
	}
}

// A late request is recent for one base timeout. With back-off, a liar's request could otherwise
// complete a probation seconds after the fault has ended.
func TestHowLongALateRequestCounts(t *testing.T) {
	const now, roundTrip, window = 1000, 3, 50
	for backoff := range maxBackoff + 1 {
		for age, want := range map[message.Ticks]action{window - 1: actSuspect, window: 0} {
			m := slowProbation(now, roundTrip, backoff)
			m.period.lateAt = now - age
			if got := m.checkLatency(now, false); got != want {
				t.Errorf("back-off %d, late %d ticks ago: actions %04b, want %04b", backoff, age, got, want)
			}
		}
	}
}

// The last sample before an idle time may have begun a probation.
func TestMonitorForgetsAProbationWithoutSamples(t *testing.T) {
	longest := testMonitor().p.ViewMax
	for idle, want := range map[message.Ticks]bool{longest: true, longest + 1: false} {
		m := testMonitor()
		m.period = period{samples: m.p.ViewTimeout, lastAt: longest, all: tally{waits: 1000}}
		if got := m.checkLatency(longest, false); got != actProbe {
			t.Fatalf("a slow period ends with actions %04b", got)
		}
		if m.checkLatency(longest+idle, false); m.period.probation != want {
			t.Errorf("%d ticks later, the probation goes on: %t", idle, !want)
		}
	}
}

// A primary abdicates for its disk, and again only if slots were quick in between.
func TestMonitorDisk(t *testing.T) {
	for slotTicks, again := range map[message.Ticks]action{24: actAbdicate, 25: 0} {
		m := testMonitor()
		stall := func() (do action) {
			for now := range message.Ticks(51) {
				m.sampleDisk()
				do |= m.checkLatency(now, true)
			}
			return do
		}
		first := stall()
		m.slotExecuted(slotTicks, &slot{proposal: &message.Message{}})
		m.shrink(slotTicks)
		if second := stall(); first != actAbdicate || second != again {
			t.Errorf("slots of %d ticks: actions %04b and %04b, want %04b and %04b", slotTicks, first, second, actAbdicate, again)
		}
	}
}

func TestSkippedSlotsDoNotCountAgainstTheNextPrimary(t *testing.T) {
	m, busy := testMonitor(), backlog{open: &slot{arrived: 1}, progress: 999}
	for range maxOvertakes + 1 {
		m.overtaken(&slot{proposal: &message.Message{}, arrived: 100}, busy.open, nil)
	}
	if m.checkTimeout(1000, busy, false) != actSuspect {
		t.Fatal("a primary that skips a slot is not suspected")
	}
	m.viewLeft(100, message.ReasonNone)
	m.viewEntered(100)
	if m.checkTimeout(1000, busy, false) != 0 {
		t.Error("I9: the next primary is suspected for a long queue")
	}
}
