package servicetest

import (
	"log/slog"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
)

// Nodes is the number of nodes in a Cluster. Their IDs are 0 to Nodes-1, and any one may be stopped.
const Nodes = 4

// patience only catches hangs, so it allows for a busy machine.
const patience = time.Minute

// Cluster is a running cluster of one group.
type Cluster struct {
	t     testing.TB
	dir   string
	nodes [Nodes]*node.Node // nil while a node is stopped
	level slog.LevelVar     // of the nodes' logs; it leaves out the warnings about peers while all start or stop
}

// Start creates a cluster with the newest version of m in force, and runs m on all its nodes.
// They share the value m, and call it concurrently.
func Start(t testing.TB, m machine.Machine) *Cluster {
	t.Helper()
	c := newCluster(t)
	c.must("create the cluster", node.CreateCluster(c.dir, &client.Genesis{
		Format: client.GenesisFormat, Name: "test", Created: time.Now().UTC().Format(time.RFC3339), Protocol: client.NewestProtocol(),
		Nodes: reserveAddresses(t), Clients: make([]string, 1), Operators: make([]string, 1), Params: client.DefaultGenesisParams(),
		MachineVersion: protocol.MachineRangeOf(m).Newest,
	}))
	c.startAll(m)
	return c
}

func newCluster(t testing.TB) *Cluster {
	return &Cluster{t: t, dir: filepath.Join(t.TempDir(), "cluster")}
}

func reserveAddresses(t testing.TB) (nodes []client.GenesisNode) {
	for id := range Nodes {
		nodes = append(nodes, client.GenesisNode{ID: id, Address: testport.Address(t)})
	}
	return nodes
}

func (c *Cluster) startAll(m machine.Machine) {
	c.t.Helper()
	c.t.Cleanup(c.stopAll)
	c.level.Set(slog.LevelError)
	for id := range Nodes {
		c.Restart(id, m)
	}
	c.level.Set(slog.LevelWarn)
}

// Dir returns the cluster's directory, which is laid out as by `tagma init`. Commands take it as --dir.
func (c *Cluster) Dir() string { return c.dir }

// Client opens a client of the default keyspace, whose key may read, write and get proofs. All such
// clients share that key. Their calls time out after a minute.
func (c *Cluster) Client() *client.Client {
	c.t.Helper()
	return c.open(c.dir)
}

func (c *Cluster) operator() client.Options {
	return client.Options{Dir: filepath.Join(c.dir, "operator"), Timeout: patience}
}

func (c *Cluster) open(dir string) *client.Client {
	c.t.Helper()
	opened, err := client.Open(client.Options{Dir: dir, Timeout: patience})
	c.must("open a client", err)
	c.t.Cleanup(opened.Close)
	return opened
}

// Stop stops a node cleanly, unless it is stopped already. Node 0 is the first primary.
func (c *Cluster) Stop(id int) {
	c.t.Helper()
	if n := c.nodes[id]; n != nil {
		c.nodes[id] = nil
		n.Stop()
		if err := n.Wait(); err != nil {
			c.t.Errorf("node %d has failed: %v", id, err)
		}
	}
}

func (c *Cluster) stopAll() {
	c.level.Set(slog.LevelError)
	var stopping sync.WaitGroup
	for id := range Nodes {
		stopping.Go(func() { c.Stop(id) })
	}
	stopping.Wait()
}

// Restart stops a node if it runs, and starts it on its data with m, which may be another release of the machine.
func (c *Cluster) Restart(id int, m machine.Machine) {
	c.t.Helper()
	c.Stop(id)
	log := slog.New(slog.NewTextHandler(c.t.Output(), &slog.HandlerOptions{Level: &c.level}))
	n, err := node.Start(node.Options{Dir: filepath.Join(c.dir, "node-"+strconv.Itoa(id)), Machine: m, Log: log})
	c.must("start node "+strconv.Itoa(id), err)
	c.nodes[id] = n
}

// Backup takes a backup of the running cluster, as `tagma backup` does, and returns its directory.
func (c *Cluster) Backup() (dir string) {
	c.t.Helper()
	dir = filepath.Join(c.t.TempDir(), "backup")
	_, err := node.BackupCluster(c.t.Context(), c.operator(), dir, nil)
	c.must("take a backup", err)
	return dir
}

// Restore stops all nodes, and starts a new cluster of m from one of this cluster's backups, as `tagma restore` does.
// What was written after the backup is lost, and versions jump. Open new clients for the new cluster.
func (c *Cluster) Restore(backup string, m machine.Machine) *Cluster {
	c.t.Helper()
	c.stopAll()
	restored := newCluster(c.t)
	to := node.NewCluster{Dir: restored.dir, Operator: c.operator().Dir, Nodes: reserveAddresses(c.t), SpareKeys: true} // for Client
	_, err := node.RestoreContext(c.t.Context(), m, backup, to)
	c.must("restore the backup", err)
	restored.startAll(m)
	return restored
}

func (c *Cluster) must(what string, err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("cannot %s: %v", what, err)
	}
}
