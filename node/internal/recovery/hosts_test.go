package recovery

import (
	"context"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/jobs"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

func TestRestoredGroupsSpreadOverHosts(t *testing.T) {
	var to NewCluster
	for id, host := range "abcdaabbccdd" {
		to.Nodes = append(to.Nodes, client.GenesisNode{Address: fmt.Sprintf("%c:%d", host, 7400+id)})
	}
	l := zonedState(t, protocol.Newest, len(to.Nodes), 4, 1, 0).mustLayOut(t, to)
	for group, members := range l.seats {
		hosts := map[string]bool{}
		for _, id := range members {
			hosts[directory.Host(l.hosts[id].Address)] = true
		}
		if len(hosts) != len(members) {
			t.Errorf("group %d has the nodes %v, on only %d hosts", group, members, len(hosts))
		}
	}
}

func TestCustomMachineEditsOneGroupAtATime(t *testing.T) {
	type extended struct{ kv.Machine }
	for m, want := range map[machine.Machine]int{kv.Machine{}: 8, extended{}: 1} {
		s := firstState{State: &workcopy.State{Parts: []workcopy.Part{{Store: &workcopy.Store{Check: &datadir.MachineCheck{Machine: m}}}}}}
		got := 0
		noError(t, s.edit(jobs.WithObserver(jobs.With(t.Context(), 8), func(ctx context.Context, _ jobs.Step, _, _ int, _ func() error) error {
			got = jobs.Count(ctx)
			return nil
		}), nil))
		if got != want {
			t.Errorf("%T is edited by %d jobs, want %d", m, got, want)
		}
	}
}
