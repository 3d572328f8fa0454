package recovery_test

import (
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// restartCounter is the key-value machine, and counts the keyspaces whose leases it has restarted.
type restartCounter struct {
	kv.Machine
	restarts *atomic.Int32
}

func newRestartCounter() restartCounter { return restartCounter{restarts: new(atomic.Int32)} }

func (m restartCounter) RestartLeases(rows machine.Rows) {
	m.restarts.Add(1)
	m.Machine.RestartLeases(rows)
}

func TestRecoveryOfAClusterRestartsLeases(t *testing.T) {
	t.Parallel()
	m := newRestartCounter()
	c := testcluster.Start(t, testcluster.Genesis(4), node.Options{Machine: m})
	writeToBoth(t, c, 2) // the second write follows the execution of the first
	c.StopAll()
	to := node.NewCluster{Dir: filepath.Join(t.TempDir(), "new"), Operator: filepath.Join(c.Dir, "operator"), Rehearsal: true}
	_, err := node.RecoverContext(t.Context(), m, []string{c.NodeDir(0), c.NodeDir(1)}, to)
	if check(t, err); m.restarts.Load() == 0 {
		t.Error("no keyspace has restarted its leases")
	}
}

func TestRecoveryOfAGroupRestartsLeases(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	online, offline := newRestartCounter(), newRestartCounter()
	c := testcluster.Start(t, twoGroups(2, 3, 4, 5), node.Options{Machine: online})
	writeToBoth(t, c, 2)
	c.Stop(4)
	c.Stop(5)
	operator := c.Options
	operator.Key = c.Key("operator")
	admin := testcluster.Admin(t, operator)
	c.Submit(admin, &directory.Condemn{Group: 1})
	survivors := []string{c.NodeDir(2), c.NodeDir(3)}
	for _, dir := range survivors {
		testcluster.Until(t, "the fence", func() bool { return files.Exists(datadir.GroupDir(dir, 1), datadir.FenceFile) })
	}

	_, err := node.RecoverGroup(t.Context(), offline, operator, node.GroupRecovery{Group: 1, Survivors: survivors, Destroyed: []int{4, 5},
		Nodes: []int{0, 1, 2, 3}, AcceptLoss: true})
	if check(t, err); offline.restarts.Load() == 0 {
		t.Error("no keyspace has restarted its leases in the offline recovery")
	}

	c.Submit(admin, &directory.Recover{Groups: []directory.Replacement{{Group: 1, Survivors: []int{2, 3}, Members: []int{0, 1, 2, 3}}},
		Concessions: directory.Concessions{Destroyed: []int{4, 5}, AcceptLoss: true}})
	testcluster.Until(t, "the nodes to restart leases", func() bool { return online.restarts.Load() > 0 })
}
