package multihost

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/pbft"
)

func TestSlowSourceRestsBetweenPagesForItsClients(t *testing.T) {
	r := runningRig(t, 5)
	replica := r.Replica(1)
	s := *replica.Host.Plane().State()
	s.Policy = &directory.Policy{Settings: directory.DefaultSettings()}
	s.Policy.Protocol = protocol.Newest
	s.Status.Move, s.Status.Phase = 1, directory.Sending
	p := pageScheduler{env: &env{}, groupSeat: &replica.groupSeat, copies: new(flow.Copies)}
	expect := func(what string, now pbft.Ticks, s *group.State, want int) {
		t.Helper()
		p.clock.now = now
		if got := p.pagesOffered(s); got != want {
			t.Errorf("%s: %d pages are offered, not %d", what, got, want)
		}
	}
	p.load.observe(0, second/10)
	expect("without clients", 1, &s, control.Window)
	p.copies.ClientServed()
	expect("on a node that is only a little slow", 1, &s, 2)
	p.load.observe(0, second/5)
	expect("beside clients", 10, &s, 1)
	expect("before the acknowledgement", 30, &s, 1)
	s.Status.Move++ // which raises the number of the next page, as an acknowledgement does
	expect("after it", 40, &s, 0)
	expect("near the end of the rest", 69, &s, 0)
	sealed := s
	sealed.Status.Phase = directory.Sealed
	expect("after the seal", 69, &sealed, control.Window)
	expect("after the rest", 70, &s, 1)
	expect("once the node keeps up", 2*loadMemory, &s, 2)
}
