package route_test

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

func TestMain(m *testing.M) { testcluster.Main(m) }

// cluster runs the nodes of a genesis in this process, except for spareNode.
type cluster struct {
	*testcluster.Cluster
	t     *testing.T
	admin *admin.Conn
}

func startCluster(t *testing.T, g *client.Genesis) *cluster {
	c := testcluster.Create(t, g)
	for id := range min(len(g.Nodes), spareNode) {
		c.Start(id, node.Options{})
	}
	return &cluster{c, t, testcluster.Admin(t, c.Options)}
}

func (c *cluster) nodeKey(id int) ed25519.PrivateKey { return c.Key(fmt.Sprint("node-", id)) }

func publicOf(key ed25519.PrivateKey) auth.PublicKey { return auth.NewSigner(key).Public() }

// rotate makes a node lose its log, so that it rejoins with a new key.
func (c *cluster) rotate(id int) {
	c.Stop(id)
	check(c.t, os.RemoveAll(filepath.Join(c.NodeDir(id), "log")))
	check(c.t, node.Join(deadline(c.t), node.Options{Dir: c.NodeDir(id)}))
	c.Start(id, node.Options{})
}

func deadline(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute) // a watch lasts for a whole test
	t.Cleanup(cancel)
	return ctx
}

func (c *cluster) open(o client.Options) *client.Client {
	c.t.Helper()
	if o.Dir == "" {
		if o.Genesis = c.Genesis; o.Key == nil {
			o.Key = c.Options.Key
		}
	}
	return testcluster.Connect(c.t, o)
}

// clientDir returns the client directory, which knows only the genesis until it is first opened.
func (c *cluster) clientDir() string { return filepath.Join(c.Dir, "client") }

// only returns addresses with which a client reaches just the given nodes.
func (c *cluster) only(ids ...int) map[int]string {
	addresses, closed := map[int]string{}, testport.Address(c.t)
	for id := range c.Genesis.Nodes {
		if !slices.Contains(ids, id) {
			addresses[id] = closed
		}
	}
	return addresses
}

// command runs an operator command and waits until every group has carried it out.
func (c *cluster) command(x directory.Command) (s *directory.Snapshot) {
	c.t.Helper()
	c.Submit(c.admin, x)
	testcluster.Await(c.t, func() (err error) {
		if s, err = c.admin.Directory(c.t.Context()); err != nil {
			return err
		}
		for _, g := range c.admin.WithPolicies(c.t.Context(), s).LiveGroups() {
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
	testcluster.Await(t, func() error {
		if len(w.ended) > 0 {
			t.Fatal(<-w.ended)
		}
		if seen := w.seen.Load(); seen != version {
			return fmt.Errorf("the watch is at version %d, want %d", seen, version)
		}
		return nil
	})
}
