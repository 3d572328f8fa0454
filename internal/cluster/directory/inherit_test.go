package directory_test

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// successor founds a cluster of new keys at the addresses of some old nodes, with a genesis of some version.
func (f *fixture) successor(version int, hosts ...int) *fixture {
	f.publish()
	next := &fixture{t: f.t, store: directory.Memory{}, group0: f.group0}
	next.founding = &directory.Founding{Threshold: f.founding.Threshold, Operators: f.founding.Operators, Policy: directory.FirstPolicy(version), Groups: f.founding.Groups}
	for id, host := range hosts {
		n := identity(host)
		n.Key = key(100 + id)
		next.founding.Nodes = append(next.founding.Nodes, n)
	}
	next.Directory, next.source = directory.Edit(next.store, now), next.newCopy()
	next.Found(next.founding, next.founding.FirstEpoch(), nil)
	next.InheritUpgrade(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.Newest}}, protocol.Newest, f.CopyRate())
	next.Inherit(f.Inheritance())
	next.publish()
	return next
}

func TestSuccessorInheritsWhatItsGenesisCannotName(t *testing.T) {
	f := newestFixture(t)
	for name, value := range map[string]string{directory.BalanceFloorName: "3GiB", directory.ShardBytesName: "1MiB", directory.HistoryName: "0", directory.CopyRateName: "5MiB"} {
		f.must(f.Run(&directory.Configure{Name: name, Value: value}))
	}
	f.must(f.Run(&directory.SetCapacity{Node: 1, Units: 3}))
	f.must(f.Run(&directory.SetNodeState{Nodes: []int{0, 5}, State: directory.Draining}))
	next := f.successor(protocol.V2, 4, 3, 2, 1, 5, 0, 9)
	if got, want := next.source.Policy.List(), f.Policy().List(); !slices.Equal(got, want) {
		t.Errorf("the settings are %v, want %v", got, want)
	}
	for id, n := range next.source.Nodes { // node 4 was drained too, but the genesis gives it a seat
		if units := next.source.Capacity(id).Units; (units == 3) != (id == 3) || (n.State == directory.Draining) != (id == 5) {
			t.Errorf("node %d at %s is %s, with capacity %d", id, n.Address, n.State, units)
		}
	}
	if directory.Edit(directory.Memory{}, now).Inheritance() != nil {
		t.Error("an empty store has an inheritance")
	}
}
