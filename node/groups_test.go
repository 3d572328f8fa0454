package node

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// twoGroups is five nodes under Run. Group 0 is on nodes 0 to 3 and owns everything at
// first; group 1 is on nodes 1 to 4.
type twoGroups struct {
	*cluster
	ctx      context.Context
	admin    *admin.Conn
	operator auth.Signer
	halt     [5]func()
}

func newTwoGroups(t *testing.T) *twoGroups {
	c := &twoGroups{operator: auth.NewSigner(newKey(t))}
	c.cluster = newCluster(t, 5, func(g *client.Genesis) {
		g.Protocol, g.Renewal, g.Operators = client.NewestProtocol(), true, []string{c.operator.Public().String()}
		g.Groups = []files.GenesisGroup{{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Ranges{{Hi: directory.Space - 1}}},
			{ID: 1, Nodes: []int{4, 1, 2, 3}, Ranges: directory.Ranges{{Lo: directory.Space - 1, Hi: directory.Space}}}}
		g.Settings = map[string]string{"rebalance": "off", "move-page-bytes": "16KiB"}
	})
	var cancel func()
	c.ctx, cancel = context.WithTimeout(t.Context(), hangTimeout)
	t.Cleanup(cancel)
	var err error
	c.admin, err = admin.Open(client.Options{Genesis: c.genesis, Key: c.key, Timeout: time.Minute})
	noError(t, err)
	t.Cleanup(c.admin.Close)
	return c
}

// run runs a node until it is halted or has rotated its key; the channel is closed then.
func (c *twoGroups) run(id int, o Options) <-chan struct{} {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	o.Dir, o.Log = c.dirs[id], slog.New(slog.NewTextHandler(c.t.Output(), nil)).With("node", id)
	o.Renewed = cancel
	go func() { ended <- Run(ctx, o) }()
	c.halt[id] = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			c.t.Errorf("node %d: %v", id, err)
		}
	})
	c.t.Cleanup(c.halt[id])
	return ctx.Done()
}

// rejoin runs a halted node without its WAL, and waits until it has joined with a new key. The
// directory lists that key before the node knows it, and until then Run fails if it is halted.
func (c *twoGroups) rejoin(id int, before *directory.Snapshot) {
	c.t.Helper()
	noError(c.t, os.RemoveAll(filepath.Join(c.dirs[id], dirLog)))
	c.run(id, Options{})
	pollUntil(c.t, "the node runs", func() bool {
		_, err := os.Stat(filepath.Join(c.dirs[id], datadir.PIDFile))
		return err == nil
	})
	c.await("a new key", func(s *directory.Snapshot) bool { return s.Nodes[id].Key != before.Nodes[id].Key && planner.Settled(s) })
}

func (c *twoGroups) await(what string, holds func(*directory.Snapshot) bool) (s *directory.Snapshot) {
	c.t.Helper()
	pollUntil(c.t, what, func() bool {
		var err error
		s, err = c.admin.Directory(c.ctx)
		noError(c.t, err)
		return holds(s)
	})
	return s
}

func (c *twoGroups) command(command directory.Command) *directory.Snapshot {
	c.t.Helper()
	p := &directory.Proposal{Cluster: c.genesis.ID(), Previous: c.await("settled", planner.Settled).Head.LastCommand, Expires: 1 << 62, Command: command}
	p.Sign(c.operator)
	noError(c.t, c.admin.Submit(c.ctx, p))
	return c.await(command.String(), planner.Settled)
}

// count adds a key to each of two keyspaces, which must then have so many.
func (c *twoGroups) count(app *client.Client, want int64) {
	c.t.Helper()
	for _, name := range []string{"stays", "moves"} {
		a := app.Keyspace(name)
		_, _, err := a.Put(c.ctx, kv.Put{Key: []byte{byte(want)}, Value: make([]byte, 40<<10)})
		noError(c.t, err)
		got, _, err := a.Range(c.ctx, kv.Range{Interval: kv.Interval{Key: []byte{0}, End: []byte{0}}})
		if noError(c.t, err); got.Count != want {
			c.t.Fatalf("keyspace %s has %d keys, want %d", name, got.Count, want)
		}
	}
}

func TestNodeInTwoGroupsIsWipedRotatedAndDrained(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newTwoGroups(t)
	for id := range 5 {
		c.run(id, Options{})
	}
	app := c.app("stays")
	c.count(app, 1)
	before := c.command(&directory.MoveKeyspace{Keyspace: []byte("moves"), Target: 1})
	if owner := before.Owner([]byte("moves")).ID; owner != 1 {
		t.Fatalf("the keyspace is in group %d", owner)
	}

	c.halt[2]()
	for _, name := range []string{dirRows, datadir.GroupsDir, files.DirectoryFile} {
		noError(t, os.RemoveAll(filepath.Join(c.dirs[2], name)))
	}
	c.rejoin(2, before)
	c.halt[3]() // so both groups need node 2
	c.count(app, 2)

	select {
	case <-c.run(3, Options{Renew: time.Second}):
	case <-c.ctx.Done():
		t.Error("node 3 did not rotate its key")
	}
	c.halt[3]()
	c.run(3, Options{})
	c.await("node 3 has a new key", func(s *directory.Snapshot) bool { return s.Nodes[3].Key != before.Nodes[3].Key && planner.Settled(s) })

	c.command(&directory.SetNodeState{Nodes: []int{1}, State: directory.Draining})
	pollUntil(t, "node 1 has deleted its replicas", func() bool {
		_, first := os.Stat(filepath.Join(c.dirs[1], dirRows))
		_, second := os.Stat(datadir.GroupDir(c.dirs[1], 1))
		return os.IsNotExist(first) && os.IsNotExist(second)
	})
	c.halt[1]()
	c.halt[2]()
	c.count(app, 3)
}

func TestTruncationKeepsTheRecordsOfAllGroups(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newTwoGroups(t)
	c.start(0, 1, 2, 3, 4)
	app := c.app("stays")
	c.command(&directory.MoveKeyspace{Keyspace: []byte("moves"), Target: 1})
	c.count(app, 1)
	for _, n := range c.nodes {
		n.disk.walCorrupt.Store(true) // forces a truncation
		pollUntil(t, "the WAL is truncated", func() bool { n.wake(); return !n.disk.walCorrupt.Load() })
	}
	c.count(app, 2)
	for _, n := range c.nodes {
		n.turn.Lock()
		n.take(func() error { return errors.New("crash") })
		n.turn.Unlock()
		if n.Wait() == nil {
			t.Fatal("the node stopped cleanly")
		}
	}
	c.start(1, 2, 3)
	c.count(app, 3)
}
