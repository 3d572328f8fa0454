package node

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

func TestAbsentNodeFindsPeersWithNewKeys(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newTwoGroups(t)
	for id := range 5 {
		c.run(id, Options{})
	}
	c.command(&directory.MoveKeyspace{Keyspace: []byte("moves"), Target: 1})
	before := c.command(&directory.SetNodeState{Nodes: []int{4}, State: directory.Draining})
	c.halt[4]()
	for id := range 4 {
		c.halt[id]()
		c.rejoin(id, before)
	}
	c.start(4)
	c.command(&directory.SetNodeState{Nodes: []int{4}, State: directory.Active})
	c.command(&directory.SetNodeState{Nodes: []int{1}, State: directory.Draining}) // needs node 4 as a learner
	c.await("node 1 is drained", func(s *directory.Snapshot) bool { return len(s.Nodes[1].Groups) == 0 })

	pollUntil(t, "an address for node 4 applies to the seat of node 1", func() bool {
		f, err := openFolder(c.dirs[0])
		noError(t, err)
		return f.addressesBySeat(Options{Addresses: map[int]string{4: "relay:1"}})[1] == "relay:1"
	})

	app := c.app("moves")
	c.count(app, 1)
	if e := app.ControlPlane().History(c.ctx); e.Config.Group != 1 || len(e.Chain) < 6 || uint64(len(e.Chain)) != e.Config.Epoch {
		t.Errorf("a new client has %d closings of group %d in epoch %d", len(e.Chain), e.Config.Group, e.Config.Epoch)
	}
}

// memTableLimits records the limits that a store is given.
type memTableLimits struct {
	rowstore.Upkeep
	given []int64
}

func (m *memTableLimits) LimitMemTable(bytes int64) { m.given = append(m.given, bytes) }

// wantJitteredMemTable checks that relink does not give every replica the same limit. The
// caller holds the loop lock.
func wantJitteredMemTable(t *testing.T, n *Node) {
	s, share := n.replica(0).store, n.disk.memory.MemTable(len(n.replicas))
	s.mu.Lock() // keeps the scrubber out
	defer s.mu.Unlock()
	limits := &memTableLimits{Upkeep: s.upkeep}
	s.upkeep = limits
	for range 4 {
		n.relink()
	}
	s.upkeep = limits.Upkeep
	if low, high := slices.Min(limits.given), slices.Max(limits.given); low == high || low < share*3/4 || high > share {
		t.Errorf("a share of %d bytes gave memtables of %v", share, limits.given)
	}
}

func TestGroupsShareMemoryAndARemovedNodeStops(t *testing.T) {
	t.Parallel()
	c := newTwoGroups(t)
	c.start(0, 1, 2, 3, 4)
	wantShares := func(n *Node, shares int) {
		pollUntil(t, "the node has its groups", func() bool {
			n.turn.Lock()
			defer n.turn.Unlock()
			if len(n.replicas) != shares || len(slices.Collect(n.core.Replicas)) != shares || n.saved.version == 0 {
				return false
			}
			want := n.disk.memory.WriteBuffers(shares)
			if got := n.replica(0).host.Plane().SetJournal(want); got != want {
				t.Errorf("one of %d groups has %d bytes of write buffers, want %d", shares, got, want)
			}
			wantJitteredMemTable(t, n)
			return true
		})
	}
	c.command(&directory.Configure{Name: "probe-interval", Value: "10m"})
	wantShares(c.nodes[0], 1)
	c.command(&directory.SetNodeState{Nodes: []int{4}, State: directory.Leaving})
	wantShares(c.nodes[0], 2)
	wantEnd(t, c.nodes[4], ErrReplaced)
	if _, err := Start(Options{Dir: c.dirs[4]}); !errors.Is(err, ErrReplaced) || strings.Contains(err.Error(), "node replace") {
		t.Errorf("the removed node starts with %v", err)
	}
}

func TestNodeRolledBackToAnOldKeyAsksForReplacement(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	for _, id := range []int{2, 4} { // in group 0, and outside it
		c := newTwoGroups(t)
		for id := range 5 {
			c.run(id, Options{})
		}
		before := c.command(&directory.MoveKeyspace{Keyspace: []byte("moves"), Target: 1})
		c.halt[id]()
		stale := filepath.Join(t.TempDir(), "stale")
		noError(t, os.CopyFS(stale, os.DirFS(c.dirs[id])))
		noError(t, os.Chmod(filepath.Join(stale, client.KeyFile), 0o600))
		c.rejoin(id, before)
		c.halt[id]()
		for range 2 { // it learns from its peers, and then knows at the start
			if err := Run(c.ctx, Options{Dir: stale}); !errors.Is(err, ErrReplaced) || !strings.Contains(err.Error(), fmt.Sprintf("`tagma node replace %d`", id)) {
				t.Errorf("node %d: %v", id, err)
			}
		}
	}
}

func TestRemovedNodeStopsAfterItsGroupIsMerged(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newTwoGroups(t)
	c.start(0, 1, 2, 3, 4)
	c.command(&directory.Configure{Name: "rebalance", Value: "on"})
	c.command(&directory.SetNodeState{Nodes: []int{4}, State: directory.Leaving})
	wantEnd(t, c.nodes[4], ErrReplaced)
}

func wantEnd(t *testing.T, n *Node, want error) {
	t.Helper()
	defer time.AfterFunc(hangTimeout, n.Stop).Stop()
	if err := n.Wait(); !errors.Is(err, want) {
		t.Fatalf("the node ended with %v, want %v", err, want)
	}
}

func TestNodeTrustAge(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newCluster(t, 4, func(g *client.Genesis) {
		g.Created = time.Now().Add(-48 * time.Hour).UTC().Format(time.RFC3339)
	})
	day := Options{Dir: c.dirs[3], TrustAge: 24 * time.Hour}
	if _, err := Start(day); !errors.Is(err, client.ErrTrustExpired) || !errors.Is(Join(t.Context(), day), client.ErrTrustExpired) {
		t.Fatalf("an unconfirmed node starts with %v, or joins", err)
	}
	c.start(0, 1, 2)
	var err error
	c.nodes[3], err = Start(Options{Dir: day.Dir, TrustAge: 72 * time.Hour})
	noError(t, err)
	pollUntil(t, "the node has confirmed the membership", func() bool {
		_, err := os.Stat(filepath.Join(day.Dir, files.ConfirmedFile))
		return err == nil
	})
	c.stop(3, 2, 1, 0)
	n, err := Start(day)
	noError(t, err)
	n.keepTrust(t.Context(), time.Now().Add(100*time.Millisecond-day.TrustAge))
	wantEnd(t, n, client.ErrTrustExpired)
}

func TestRetiredKeysLoseAccess(t *testing.T) {
	former, last := auth.PublicKey{1}, auth.PublicKey{2}
	p, node := &peers{inbox: transport.NewInbox(0), known: map[int][]transport.Key{0: {former, last}}}, &directory.Node{Former: []auth.PublicKey{former}}
	for _, node.State = range []directory.NodeState{directory.Active, directory.Removed} {
		for age, recent := range map[time.Duration]bool{0: true, retiredKeyGrace + time.Hour: false} {
			node.Key, node.KeySince = last, time.Now().Add(-age).UnixMilli()
			p.update(nil, &directory.Snapshot{Version: 1, Head: &directory.Head{}, Policy: &directory.Policy{}, Nodes: []*directory.Node{node}})
			if p.allow(former) != recent || p.allow(last) != (recent || node.State == directory.Active) {
				t.Errorf("%v for %v: former key %v, last key %v", node.State, age, p.allow(former), p.allow(last))
			}
		}
	}
}

func TestKeyRevokedDuringItsHandshakeIsDisconnected(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	f, err := openFolder(c.dirs[0])
	noError(t, err)
	identity, err := transport.NewIdentity(f.Key)
	noError(t, err)
	p, inbox := &peers{accepted: map[transport.Key][]*transport.Link{}}, transport.NewInbox(0)
	var closed atomic.Bool
	server, err := listen(Options{Log: slog.New(slog.DiscardHandler)}, f, transport.ServerOptions{Identity: identity, Inbox: inbox,
		Allow: func(transport.Key) bool { return true }, Opened: p.opened, Closed: func(*transport.Link) { closed.Store(true) }})
	noError(t, err)
	defer transport.Dial(transport.DialOptions{Address: f.Address, Want: identity.Key(), Identity: identity, Inbox: inbox}).Close()
	pollUntil(t, "the link is closed", closed.Load)
	noError(t, server.Close())
}

type slowDeletion struct {
	storage.FS
	proceed chan struct{}
}

func (s slowDeletion) RemoveAll(dir string) error {
	<-s.proceed
	return s.FS.RemoveAll(dir)
}

func TestStoreIsDeletedInTheBackground(t *testing.T) {
	fsys := slowDeletion{storage.Disk(), make(chan struct{})}
	d := &disk{fsys: fsys, dir: t.TempDir(), log: slog.New(slog.DiscardHandler)}
	noError(t, os.MkdirAll(filepath.Join(d.dir, dirRemoved, dirRows), 0o700)) // left by a crash
	_, err := d.storedGroups()
	noError(t, err)
	for range 2 {
		noError(t, os.MkdirAll(datadir.GroupDir(d.dir, 1), 0o700))
		noError(t, d.removeStore(1))
	}
	close(fsys.proceed)
	noError(t, d.close())
	if _, err := os.Stat(filepath.Join(d.dir, dirRemoved)); !os.IsNotExist(err) {
		t.Errorf("the files are left: %v", err)
	}
}

func TestLibraryMachineInSeveralGroups(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newTwoGroups(t)
	c.startMachine(appender{}, 0, 1, 2, 3, 4)
	c.command(&directory.MoveKeyspace{Keyspace: []byte(client.DefaultKeyspace), Target: 1})
	c.wantResult("a", "a")

	c.dirs, c.nodes = append(c.dirs, t.TempDir()), append(c.nodes, nil)
	added, err := Generate(c.dirs[5])
	noError(t, errors.Join(err, Adopt(c.dirs[5], c.genesis)))
	c.command(&directory.AddNodes{Nodes: []directory.Identity{{Node: placement.Node{Key: added.Public(), Address: testport.Address(t)}}}})
	c.wantRefusal(Options{Dir: c.dirs[5]}, ErrWrongMachine)
	c.startMachine(appender{}, 5)
	if s := c.command(&directory.SetNodeState{Nodes: []int{4}, State: directory.Draining}); len(s.Nodes[5].Groups) != 1 {
		t.Fatalf("the added node has the groups %v", s.Nodes[5].Groups)
	}
	c.stop(3, 4)
	c.wantResult("b", "ab")

	c.stop(0, 1, 2, 5)
	for range 2 { // group 0 is empty, and no peer answers
		c.wantRefusal(Options{Dir: c.dirs[1]}, ErrWrongMachine)
	}
	c.startMachine(appender{}, 1, 2, 5)
	c.wantResult("c", "abc")
}
