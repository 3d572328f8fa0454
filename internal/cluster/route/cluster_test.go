package route_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

const patience = time.Minute

func TestMain(m *testing.M) {
	testenv.RaiseParallelism()
	m.Run()
}

// cluster runs the nodes of a genesis in this process, except for spareNode.
type cluster struct {
	t       *testing.T
	genesis *client.Genesis
	dir     string
	nodes   map[int]*node.Node
	admin   *admin.Conn
}

func startCluster(t *testing.T, g *client.Genesis) *cluster {
	c := &cluster{t: t, genesis: g, dir: t.TempDir(), nodes: map[int]*node.Node{}}
	for id := range g.Nodes {
		g.Nodes[id].Address = testport.Address(t)
	}
	t.Cleanup(func() { c.stop(slices.Collect(maps.Keys(c.nodes))...) })
	for id := range min(len(g.Nodes), spareNode) {
		check(t, node.Create(c.options(id).Dir, g, id, key(id)))
		c.start(id)
	}
	var err error
	c.admin, err = admin.Open(client.Options{Genesis: g, Key: key(clientKey), Timeout: patience})
	check(t, err)
	t.Cleanup(c.admin.Close)
	return c
}

func (c *cluster) options(id int) node.Options {
	return node.Options{Dir: filepath.Join(c.dir, fmt.Sprint("node-", id))}
}

func (c *cluster) start(id int) {
	n, err := node.Start(c.options(id))
	check(c.t, err)
	c.nodes[id] = n
}

func (c *cluster) stop(ids ...int) {
	for _, id := range ids {
		c.nodes[id].Stop()
	}
	for _, id := range ids {
		n := c.nodes[id]
		delete(c.nodes, id)
		check(c.t, n.Wait())
	}
}

// rotate makes a node lose its log, so that it rejoins with a new key.
func (c *cluster) rotate(id int) {
	c.stop(id)
	check(c.t, os.RemoveAll(filepath.Join(c.options(id).Dir, "log")))
	check(c.t, node.Join(deadline(c.t), c.options(id)))
	c.start(id)
}

func deadline(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 10*patience) // a watch lasts for a whole test
	t.Cleanup(cancel)
	return ctx
}

func (c *cluster) open(o client.Options) *client.Client {
	c.t.Helper()
	if o.Timeout = patience; o.Dir == "" {
		if o.Genesis = c.genesis; o.Key == nil {
			o.Key = key(clientKey)
		}
	}
	x, err := client.Open(o)
	check(c.t, err)
	c.t.Cleanup(x.Close)
	return x
}

// clientDir returns a new client directory that knows only the genesis.
func (c *cluster) clientDir() string {
	dir := c.t.TempDir()
	check(c.t, client.WriteFile(filepath.Join(dir, client.GenesisFile), c.genesis.Encode(), 0o600))
	check(c.t, client.WriteKey(filepath.Join(dir, client.KeyFile), key(clientKey)))
	return dir
}

// only returns addresses with which a client reaches just the given nodes.
func (c *cluster) only(ids ...int) map[int]string {
	addresses, closed := map[int]string{}, testport.Address(c.t)
	for id := range c.genesis.Nodes {
		if !slices.Contains(ids, id) {
			addresses[id] = closed
		}
	}
	return addresses
}

// command runs an operator command and waits until every group has carried it out.
func (c *cluster) command(x directory.Command) *directory.Snapshot {
	c.t.Helper()
	s, err := c.admin.Directory(c.t.Context())
	check(c.t, err)
	p := &directory.Proposal{Cluster: c.admin.Group(0).Config().Cluster, Previous: s.Head.LastCommand, Expires: time.Now().Add(time.Hour).UnixMilli(), Command: x}
	p.Sign(signer(operatorKey))
	check(c.t, c.admin.Submit(c.t.Context(), p))
	compat.Eventually(c.t, func() error {
		if s, err = c.admin.Directory(c.t.Context()); err != nil {
			return err
		}
		for _, g := range s.LiveGroups() {
			if g.Busy() || g.Resizing() || g.Status.Policy < s.Policy.Number {
				return fmt.Errorf("after %+v: group %+v", x, g)
			}
		}
		return nil
	})
	return s
}

func (c *cluster) move(keyspace string, to uint64) {
	c.t.Helper()
	if owner := c.command(&directory.MoveKeyspace{Keyspace: []byte(keyspace), Target: to}).Owner([]byte(keyspace)); owner.ID != to {
		c.t.Fatalf("%s is in group %d after a move to %d", keyspace, owner.ID, to)
	}
}

var counter = kv.Interval{Key: []byte("counter")}

// increment raises the version of the counter key once for each execution.
func increment(ctx context.Context, c *client.Client) error {
	_, _, err := c.Put(ctx, kv.Put{Key: counter.Key})
	return err
}

func wantCount(t *testing.T, c *client.Client, want int64) {
	t.Helper()
	got, _, err := c.Get(t.Context(), counter.Key)
	if err != nil || got.Version != want {
		t.Fatalf("the counter is %d, want %d: %v", got.Version, want, err)
	}
}

// watcher follows the counter from its first version.
type watcher struct {
	seen  atomic.Int64
	ended chan error
}

func watch(t *testing.T, c *client.Client) *watcher {
	w, ctx := &watcher{ended: make(chan error, 1)}, deadline(t)
	go func() {
		for r, err := range c.Watch(ctx, counter, client.WatchOptions{From: 2}) {
			if err == nil && r.Events[0].KV.Version != w.seen.Load()+1 {
				err = fmt.Errorf("version %d follows %d", r.Events[0].KV.Version, w.seen.Load())
			}
			if err != nil {
				w.ended <- err
				return
			}
			w.seen.Add(1)
		}
	}()
	return w
}

func (w *watcher) await(t *testing.T, version int64) {
	t.Helper()
	compat.Eventually(t, func() error {
		if len(w.ended) > 0 {
			t.Fatal(<-w.ended)
		}
		if seen := w.seen.Load(); seen != version {
			return fmt.Errorf("the watch is at version %d, want %d", seen, version)
		}
		return nil
	})
}
