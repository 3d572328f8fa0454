package node

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

func newKey(t *testing.T) ed25519.PrivateKey {
	t.Helper()
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// found makes the folders again: the genesis is another one now.
func (c *cluster) found() {
	c.t.Helper()
	for id, dir := range c.dirs {
		key, err := client.ReadKey(filepath.Join(dir, fileKey))
		if err != nil {
			c.t.Fatal(err)
		}
		if err := errors.Join(os.RemoveAll(dir), Create(dir, c.genesis, id, key)); err != nil {
			c.t.Fatal(err)
		}
	}
}

// app is a client as applications have it: it follows the epochs.
func (c *cluster) app(keyspace string) *client.Client {
	c.t.Helper()
	a, err := client.Open(client.Options{Genesis: c.genesis, Key: c.key, Keyspace: keyspace, Timeout: time.Minute})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(a.Close)
	return a
}

func (c *cluster) write(a *client.Client, key, value string) {
	c.t.Helper()
	if _, _, err := a.Put(c.t.Context(), kv.Put{Key: []byte(key), Value: []byte(value)}); err != nil {
		c.t.Fatal(err)
	}
	c.read(a, key) // the put may return before any replica has executed it
}

func (c *cluster) read(a *client.Client, key string) string {
	c.t.Helper()
	pair, _, err := a.Get(c.t.Context(), []byte(key))
	if err != nil {
		c.t.Fatal(err)
	}
	return string(pair.Value)
}

// settled waits until a node has all that some others have executed by now. Any one node may
// lack an acknowledged write, and the control plane takes slots too, so counting writes will not do.
func (c *cluster) settled(id int, as ...int) {
	c.t.Helper()
	for _, other := range as {
		at, _ := c.standing(other)
		c.until(id, "up to date", func(r message.Report, _ host.TransferStats) bool { return r.Executed >= at.Executed && r.State == "" })
	}
}

// A node that lost its log comes back by itself as a newcomer, with a fresh key,
// and its vote counts: without it there is no quorum.
func TestReturnOfAnAmnesiac(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newCluster(t, 4, func(g *client.Genesis) { g.Renewal = true })
	c.start(0, 1, 2, 3)
	a := c.app("default")
	for i := range 20 {
		c.write(a, fmt.Sprint("k", i), "before")
	}
	c.stop(2)
	if err := os.RemoveAll(filepath.Join(c.dirs[2], dirLog)); err != nil {
		t.Fatal(err)
	}
	if _, err := Start(Options{Dir: c.dirs[2]}); !errors.Is(err, ErrAmnesia) {
		t.Fatalf("a node without its log: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	if err := Join(ctx, Options{Dir: c.dirs[2]}); err != nil {
		t.Fatal(err)
	}
	c.start(2)
	c.write(a, "k0", "after")
	c.settled(2, 0)
	c.stop(3)
	c.write(a, "k1", "with the newcomer's vote")
	if got := c.read(a, "k0") + ", " + c.read(a, "k1") + ", " + c.read(a, "k2"); got != "after, with the newcomer's vote, before" {
		t.Fatal(got)
	}
	c.start(3)
	c.stop(0, 1, 2, 3) // the epoch is durable at all
	c.start(0, 1, 2, 3)
	if got := c.read(c.app("default"), "k1"); got != "with the newcomer's vote" { // a client that knows the genesis only
		t.Fatal(got)
	}
	c.stop(2) // and once more: its key is not that of the genesis
	for _, name := range []string{dirLog, files.EpochsFile, files.DirectoryFile} {
		if err := os.RemoveAll(filepath.Join(c.dirs[2], name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := Join(ctx, Options{Dir: c.dirs[2]}); err != nil { // it is told the members
		t.Fatalf("the second time: %v", err)
	}
	if _, err := Start(Options{Dir: c.dirs[2]}); !errors.Is(err, ErrAmnesia) {
		t.Fatalf("without a log: %v", err)
	}
	if err := Join(ctx, Options{Dir: c.dirs[2]}); err != nil {
		t.Fatalf("the third time: %v", err)
	}
	flipFolder(t, c.dirs[2])
	c.start(2)
	c.settled(2, 0)
}

// An operator puts a new node, with another address, in the place of one that
// is gone. The old one, started again, learns that it was replaced.
func TestReplaceNode(t *testing.T) {
	t.Parallel()
	operator := newKey(t)
	c := newCluster(t, 4)
	c.genesis.Operators = []string{auth.NewSigner(operator).Public().String()}
	c.found()
	c.start(0, 1, 2, 3)
	a := c.app("default")
	c.write(a, "k", "before")
	c.stop(1)
	address, key := testport.Address(t), newKey(t)
	old, fresh := c.dirs[1], filepath.Join(t.TempDir(), "node-1")
	if err := Create(fresh, c.genesis, 1, key); err != nil {
		t.Fatal(err)
	}
	if _, err := Start(Options{Dir: fresh}); !errors.Is(err, ErrNewcomer) {
		t.Fatalf("a newcomer before its time: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	joined := make(chan error, 1)
	go func() { joined <- Join(ctx, Options{Dir: fresh}) }()
	change := c.app(string(pbft.ClusterKeyspace))
	next := change.ControlPlane().Members().Replace(1, placement.Node{Key: auth.NewSigner(key).Public(), Address: address, Zone: "new"})
	if err := change.ControlPlane().Change(ctx, next, auth.NewSigner(newKey(t)), nil); err == nil {
		t.Fatal("a stranger changed the members")
	}
	if err := change.ControlPlane().Change(ctx, next, auth.NewSigner(operator), nil); err != nil {
		t.Fatal(err)
	}
	if err := <-joined; err != nil {
		t.Fatal(err)
	}
	f, err := openFolder(fresh)
	if err != nil {
		t.Fatal(err)
	}
	log, records, err := f.OpenWAL(storage.Disk())
	if err != nil || !datadir.Clean(log, records) {
		t.Fatalf("a key that has signed nothing would have to abstain: %v", err)
	}
	if err := log.Close(true); err != nil {
		t.Fatal(err)
	}
	c.dirs[1] = fresh
	c.start(1)
	c.write(a, "k", "after")
	c.settled(1, 0)
	c.stop(2)
	c.write(a, "k", "without node 2")
	n, err := Start(Options{Dir: old})
	if err == nil {
		err = n.Wait()
	}
	if !errors.Is(err, ErrReplaced) {
		t.Fatalf("the replaced node: %v", err)
	}
	if got := c.read(a, "k"); got != "without node 2" {
		t.Fatal(got)
	}
}

// One that was replaced before it ever ran learns it, and does not wait.
func TestReplacedBeforeItRan(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	operator := newKey(t)
	c := newCluster(t, 4)
	c.genesis.Operators = []string{auth.NewSigner(operator).Public().String()}
	c.found()
	c.start(0, 2, 3)
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	key, dir := newKey(t), filepath.Join(t.TempDir(), "node-1")
	if err := Create(dir, c.genesis, 1, key); err != nil {
		t.Fatal(err)
	}
	change := c.app(string(pbft.ClusterKeyspace))
	for _, k := range []ed25519.PrivateKey{key, newKey(t)} {
		m := change.ControlPlane().Members()
		next := m.Replace(1, placement.Node{Key: auth.NewSigner(k).Public(), Address: m.Nodes[1].Address})
		if err := change.ControlPlane().Change(ctx, next, auth.NewSigner(operator), nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := Join(ctx, Options{Dir: dir}); !errors.Is(err, ErrReplaced) || !strings.Contains(err.Error(), "`tagma node replace 1`") {
		t.Fatal(err)
	}
}

// A node comes back without log and rows, and none of the others has the key that it had
// in the genesis.
func TestReturnAmongStrangers(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newCluster(t, 4)
	c.genesis.Renewal = true
	c.found()
	c.start(0, 1, 2, 3)
	a, idle := c.app("default"), c.app("default")
	c.read(idle, "k") // and nothing more until none of the genesis' keys is left
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	for _, id := range []int{0, 2, 3, 1} {
		c.write(a, "k", fmt.Sprint(id))
		c.settled(id, 1)
		c.stop(id)
		for _, dir := range []string{dirLog, dirRows} {
			if err := os.RemoveAll(filepath.Join(c.dirs[id], dir)); err != nil {
				t.Fatal(err)
			}
		}
		if err := Join(ctx, Options{Dir: c.dirs[id]}); err != nil {
			t.Fatalf("node %d: %v", id, err)
		}
		c.start(id)
		c.settled(id, (id+1)%4)
	}
	if got := c.read(idle, "k"); got != "1" {
		t.Errorf("a client that was idle reads %q", got)
	}
	c.stop(0)
	knowsUpTo(t, c.dirs[0], 2)
	if err := errors.Join(os.RemoveAll(filepath.Join(c.dirs[0], files.EpochsFile)), os.Remove(filepath.Join(c.dirs[0], files.DirectoryFile))); err != nil {
		t.Fatal(err)
	}
	if _, err := Start(Options{Dir: c.dirs[0]}); !errors.Is(err, ErrNewcomer) {
		t.Fatalf("its key is none of the genesis: %v", err)
	}
	if err := Join(ctx, Options{Dir: c.dirs[0]}); err != nil {
		t.Fatal(err)
	}
	c.start(0)
	c.settled(0, 1)
	c.stop(1) // it came last: its log has only the newest epoch
	if err := os.RemoveAll(filepath.Join(c.dirs[1], dirRows)); err != nil {
		t.Fatal(err)
	}
	c.start(1)
	c.settled(1, 0)
	c.stop(1)
	backup := filepath.Join(t.TempDir(), "backup")
	if _, err := WriteBackup(nil, c.dirs[1], backup); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenBackup(backup, t.TempDir()); err != nil {
		t.Fatalf("rows that were lost and fetched do not tell how the epochs ended: %v", err)
	}
}

// knowsUpTo has a folder whose rows know of later epochs learn those up to one and no more: after
// a power loss the log may lack the rest, and one that was replaced would take itself for a newcomer.
func knowsUpTo(t *testing.T, dir string, last uint64) {
	t.Helper()
	f, err := openFolder(dir)
	if err != nil {
		t.Fatal(err)
	}
	first, err := f.Genesis.Config()
	if err != nil {
		t.Fatal(err)
	}
	rows, err := storage.OpenPebble(storage.Disk(), filepath.Join(dir, dirRows), storage.PebbleOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	f.Epochs = nil
	if !f.extend(first, rows, first.Epoch+last) || uint64(len(f.Epochs)) != last || f.extend(first, rows, first.Epoch+1) {
		t.Fatalf("%d epochs, want %d", len(f.Epochs), last)
	}
	if !f.extend(first, rows, math.MaxUint64) {
		t.Fatal("the rows know of no later epoch")
	}
}

// A newcomer with a fresh log knows the members of the newest epoch, whose keys may be newer
// than its own.
func TestNewcomerKnowsTheNewest(t *testing.T) {
	testenv.FullTier(t)
	old, own, other := newKey(t), newKey(t), newKey(t)
	epoch := func(n uint64, key ed25519.PrivateKey) *message.Closing {
		c := placement.Configuration{Epoch: n, Nodes: []placement.Node{{Key: auth.NewSigner(own).Public()}, {Key: auth.NewSigner(key).Public()}}}
		return &message.Closing{Next: c.Encode()}
	}
	f := folder{&datadir.Dir{Key: own, Epochs: []*message.Closing{epoch(1, old), epoch(2, other)},
		Genesis: &client.Genesis{Nodes: []client.GenesisNode{{Key: auth.NewSigner(old).Public().String()}}}}}
	if fresh, later := len(f.chain(true)), len(f.chain(false)); fresh != 2 || later != 1 {
		t.Fatalf("%d epochs with a fresh log, %d with another", fresh, later)
	}
}

// A node renews its key by itself, and comes back with it and with its rows.
func TestProactiveRecovery(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newCluster(t, 4)
	c.genesis.Renewal, c.genesis.Created = true, time.Now().Add(-time.Hour).Format(time.RFC3339)
	c.found()
	c.start(0, 1, 3)
	n, err := Start(Options{Dir: c.dirs[2], Renew: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	a := c.app("default")
	c.write(a, "k", "before")
	if err := n.Wait(); !errors.Is(err, ErrRenewed) {
		t.Fatal(err)
	}
	old := n.folder.Key
	if n, err = Start(Options{Dir: c.dirs[2]}); err == nil { // it tells the others what it knows, and goes again
		err = n.Wait()
	}
	if !errors.Is(err, ErrRenewed) {
		t.Fatalf("under its old key: %v", err)
	}
	if err := Join(t.Context(), Options{Dir: c.dirs[2]}); err != nil {
		t.Fatal(err)
	}
	c.start(2)
	c.write(a, "k", "after")
	c.settled(2, 0)
	if key := c.nodes[2].folder.Key; key.Equal(old) {
		t.Fatal("the key is the old one")
	}
	c.stop(0)
	c.write(a, "k", "with its vote")
}

// Each node has its own time in a period, and no key gets much older than one.
func TestRenewalsAreStaggered(t *testing.T) {
	testenv.FullTier(t)
	const period = 24 * time.Hour
	since, at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), map[time.Duration]bool{}
	for id := range 4 {
		due := renewal(since, period, id, 4)
		if age := due.Sub(since); age < period/2 || age > period*3/2 {
			t.Errorf("node %d renews after %v", id, age)
		}
		if next := renewal(due, period, id, 4); next.Sub(due) != period {
			t.Errorf("node %d: then after %v", id, next.Sub(due))
		}
		at[due.Sub(due.Truncate(period))] = true
	}
	if len(at) != 4 {
		t.Errorf("two renew at the same time: %v", at)
	}
}
