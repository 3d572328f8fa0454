package multihost

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	routing "github.com/tagma-db/tagma/internal/cluster/route"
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

func TestOrdersWaitForTheMachineVersionInForce(t *testing.T) {
	r := runningRig(t, 4)
	r.edit.InheritMachineVersion(2)
	r.seat(1, false, 4, 5, 6, spareID)
	r.announce()
	replica := r.Replica(1)
	for version, want := range map[int]bool{1: false, 2: true} {
		e := replica.Host.Plane().Env()
		e.MachineVersion = version
		known := r.knowledge(replica, replica.Host.Plane().State(), e)
		got := slices.ContainsFunc(known, func(st control.Statement) bool { return st.Topic == control.TopicOrders })
		r.expect(got == want, "a member at machine version %d states the orders: %t", version, got)
	}
}

// The files of such a client never name the new version.
func TestClientFromBeforeAnUpgradeLearnsToNameItsPolicy(t *testing.T) {
	f := rigFounding()
	f.Policy.Protocol = protocol.V5
	r := foundedRig(t, spareID, f)
	r.restart(r.source.Export())
	r.o.Require = func(protocol.Upgrade) bool { return true }
	table := routing.NewTable(r.genesis(), auth.Ed25519{})
	lookUp := func() (rows int, next *control.GetRoute) {
		path := table.Path([]byte("a"))
		answer := r.route(r.dir.For(r.key), path.Request())
		_, err := table.Learn(answer)
		r.must(err)
		return len(answer.Rows), path.Request()
	}
	r.edit.InheritUpgrade(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.Newest}}, protocol.Newest, 0)
	r.announce()
	first, next := lookUp()
	r.expect(next.Policy == r.source.Policy.Number, "the client names policy %d of %d", next.Policy, r.source.Policy.Number)
	rows, _ := lookUp()
	r.expect(rows == first-1, "the first route has %d rows, and later ones %d", first, rows)
}
