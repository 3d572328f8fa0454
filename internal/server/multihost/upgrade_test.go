package multihost

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// A group that is created in an upgraded cluster starts at the genesis's version.
func TestOrdersWaitForTheVersionInForce(t *testing.T) {
	r := runningRig(t, 4)
	r.seat(1, false, 4, 5, 6, spareID)
	r.announce()
	replica := r.Replica(1)
	for version, want := range map[int]bool{protocol.V2: false, protocol.Newest: true} {
		e := replica.Host.Plane().Env()
		e.Protocol = version
		known := r.knowledge(replica, replica.Host.Plane().State(), e)
		got := slices.ContainsFunc(known, func(st control.Statement) bool { return st.Topic == control.TopicOrders })
		r.expect(got == want, "a member at protocol %d states the orders: %t", version, got)
	}
}
