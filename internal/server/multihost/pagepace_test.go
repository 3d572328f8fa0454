package multihost

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// pacedMember is a member of a group of four that takes part in a move with pages of 1 MiB.
type pacedMember struct {
	pageScheduler
	t     *testing.T
	state group.State
}

func newPacedMember(t *testing.T, phase directory.Phase) *pacedMember {
	r := runningRig(t, 5)
	replica := r.Replica(1)
	m := &pacedMember{t: t, state: *replica.Host.Plane().State()}
	m.pageScheduler = pageScheduler{env: &env{dir: r.source}, groupSeat: &replica.groupSeat, claims: claims{}, copies: new(flow.Copies)}
	m.state.Policy = &directory.Policy{Settings: directory.DefaultSettings()}
	m.state.Policy.Protocol = protocol.Newest
	m.state.Status.Move, m.state.Status.Phase = 1, phase
	return m
}

// slowSource returns a member of the source that has clients, and has had a long step at tick 0.
func slowSource(t *testing.T) *pacedMember {
	m := newPacedMember(t, directory.Sending)
	m.copies.ClientServed()
	m.load.observe(0, second/5)
	return m
}

// acknowledge raises the number of the next page.
func (m *pacedMember) acknowledge() { m.state.Status.Move++ }

func (m *pacedMember) expectOffer(what string, now message.Ticks, want int) {
	m.t.Helper()
	m.clock.now = now
	if got := m.pagesOffered(&m.state); got != want {
		m.t.Errorf("%s: %d pages are offered, not %d", what, got, want)
	}
}

func TestSlowSourceRestsBetweenPagesForItsClients(t *testing.T) {
	m := slowSource(t)
	m.expectOffer("beside clients", 10, 1)
	m.expectOffer("before the acknowledgement", 30, 1)
	m.acknowledge()
	m.expectOffer("after it", 40, 0)
	m.expectOffer("near the end of the rest", 69, 0)
	m.expectOffer("after the rest", 70, 1)

	m.acknowledge()
	m.expectOffer("after a page that the target has withheld", 70+5*second, 0)
	m.expectOffer("near the end of the longest rest", 69+7*second, 0)
	m.expectOffer("after the longest rest", 70+7*second, 1)
	m.expectOffer("once the node keeps up", loadMemory, 2)
}

// A node counts as slow for 10 s after a round or a sync has taken 130 ms, or after its waits
// for the CPU have averaged about 30 ms.
func TestOnlySlowSourceRests(t *testing.T) {
	for name, x := range map[string]struct {
		step, wait message.Ticks
		want       int
	}{
		"a step of 120 ms": {step: 12, want: 2},
		"a step of 130 ms": {step: 13, want: 1},
		"waits of 20 ms":   {wait: 2, want: 2},
		"waits of 30 ms":   {wait: 3, want: 1},
	} {
		m := newPacedMember(t, directory.Sending)
		m.copies.ClientServed()
		m.load.observe(0, x.step)
		for range 10 * waitSamples {
			m.load.waited(0, x.wait)
		}
		m.expectOffer(name, 1, x.want)
	}
}

// A page that was offered before the node stopped resting says nothing about the time that pages take later.
func TestSourceForgetsItsRestWhileItTakesNone(t *testing.T) {
	for name, x := range map[string]struct {
		change func(*pacedMember)
		want   int
	}{
		"without clients":   {func(m *pacedMember) { m.copies.Advance(uint64(second), 0) }, control.Window},
		"after the seal":    {func(m *pacedMember) { m.state.Status.Phase = directory.Sealed }, control.Window},
		"after a cancel":    {func(m *pacedMember) { m.state.Status.Phase = directory.Aborted }, control.Window},
		"with short pages":  {func(m *pacedMember) { m.state.Policy.Settings.PageBytes = flow.MinWindow }, control.Window},
		"while it keeps up": {func(m *pacedMember) { m.load = load{} }, 2},
	} {
		m := slowSource(t)
		m.expectOffer("at first", 1, 1)
		x.change(m)
		m.expectOffer(name, second, x.want)

		again := slowSource(t)
		again.offerRest = m.offerRest
		again.acknowledge()
		again.expectOffer(name+", and then slow again", 5*second, 1)
	}
}

func TestTargetRestsBetweenPagesUntilTheSeal(t *testing.T) {
	const long = directory.MaxPageBytes
	m := newPacedMember(t, directory.Receiving)
	m.state.Orders.Move.Source = 2
	expect := func(what string, now message.Ticks, ahead, size int, want bool) {
		t.Helper()
		m.clock.now = now
		m.cache.rest.advance(now, m.state.NextPage(), long)
		if got := m.maySubmit(&m.state, ahead, size); got != want {
			t.Errorf("%s: a page may be submitted: %t", what, got)
		}
	}
	expect("ahead of another, without clients", 1, 1, long, true)
	m.copies.ClientServed()
	expect("ahead of another, beside clients", 1, 1, long, false)
	expect("the next page", 10, 0, long, true)
	m.submitted(m.state.NextPage(), long)
	m.acknowledge()
	expect("during the rest", 40, 0, long, false)
	expect("a short page", 40, 0, flow.MinWindow, true)
	expect("near the end of the rest", 69, 0, long, false)
	expect("after the rest", 70, 0, long, true)

	for node := 8; node <= 9; node++ {
		expect("before f+1 members report the seal", 70, 1, long, false)
		m.claims.add(m.dir.Group(2), keyOf(node), &control.Progress{Status: directory.Status{Number: 1, Phase: directory.Sealed}})
	}
	expect("after the seal", 70, 1, long, true)
}
