package node

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

func TestTruncationStartsRightAfterASave(t *testing.T) {
	t.Parallel()
	wal, err := storage.OpenLog(storage.LogOptions{Dir: t.TempDir(), SegmentBytes: 1 << 20}, true, nil)
	noError(t, err)
	defer func() { noError(t, wal.Close(false)) }()
	d, last := &disk{wal: wal, truncateAt: 256 << 10}, &lastSave{}
	expect := func(saved, stable uint64, want bool, when string) {
		t.Helper()
		if got := d.awaitsSave(last, saved, stable); got != want {
			t.Errorf("%s, the truncation waits: %t", when, got)
		}
	}
	expect(10, 10, true, "with a short WAL")
	wal.Append(make([]byte, d.truncateAt))
	_, err = wal.Sync()
	noError(t, err)
	expect(10, 10, true, "in the middle of a checkpoint interval")
	expect(10, 20, true, "before the stable slot is saved")
	expect(20, 20, false, "after the save")
	d.truncateAt = wal.Size() - truncateSize
	expect(20, 30, false, "with a replica that lags and a WAL at its bound")
}

func TestBusiestGroupChoosesWhenToTruncate(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newTwoGroups(t)
	c.start(0, 1, 2, 3, 4)
	const size = 1 << 20
	c.write(c.app("stays"), "key", string(make([]byte, size)))
	n := c.nodes[1]
	pollUntil(t, "both groups have saved their stable slots", func() bool {
		n.turn.Lock()
		defer n.turn.Unlock()
		busy, quiet := n.replica(0), n.replica(1)
		saved := func(r *replica) bool {
			return r != nil && r.host != nil && r.store.rows.Applied() >= uint64(r.host.Stable())
		}
		if !saved(busy) || !saved(quiet) || busy.wal.bytes < size || busy.host.Stable() == 0 {
			return false
		}
		for _, r := range []*replica{quiet, busy} {
			r.save = lastSave{r.store.rows.Applied(), n.disk.truncateAt}
			if got := n.walShrinks(); r.save.walSize != n.disk.truncateAt {
				return false // the store has saved again meanwhile
			} else if got != (r == busy) {
				t.Errorf("a save of group %d starts a truncation: %t", r.first.Group, got)
			}
			r.save.walSize = 0
		}
		return true
	})
}

// One group's rows lag, so the truncation needs that group's records from a WAL that has lost them.
func TestUnreadableWALIsRewrittenFromMemory(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newTwoGroups(t)
	c.start(0, 1, 2, 3, 4)
	c.command(&directory.MoveKeyspace{Keyspace: []byte("moves"), Target: 1})
	n, app, written := c.nodes[1], c.app("moves"), 0
	for stalled := false; !stalled; written++ {
		c.write(app, fmt.Sprint(written), "value")
		n.turn.Lock()
		if stalled = !n.disk.flushing && !n.replica(1).host.PrepareCarry(0); stalled {
			n.take(func() error { return truncateOverwrittenWAL(n) })
			if n.disk.unreadableAt.IsZero() || !n.disk.walCorrupt.Load() {
				t.Error("the truncation has not met the damage")
			}
		}
		broken := n.broken
		n.unlockAndSend()
		noError(t, broken)
	}
	pollUntil(t, "the WAL is rewritten", func() bool { return !n.disk.walCorrupt.Load() })
	noError(t, n.disk.wal.Scrub())

	n.turn.Lock()
	n.take(func() error { return errors.New("crash") })
	n.turn.Unlock()
	_ = n.Wait() // that error
	c.start(1)
	c.stop(2) // so that the group needs node 1
	c.write(app, "last", "value")
	if got := c.read(app, fmt.Sprint(written-1)); got != "value" {
		t.Errorf("the last write before the damage reads %q", got)
	}
}

func TestCondemnedGroupIsExportedDespiteACorruptWAL(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newTwoGroups(t)
	c.start(0, 1, 2, 3, 4)
	head := c.command(&directory.MoveKeyspace{Keyspace: []byte("moves"), Target: 1}).Head
	n, app := c.nodes[1], c.app("moves")
	for n.disk.wal.Size() < 256<<10 {
		c.write(app, "key", "value")
	}
	var saved uint64
	pollUntil(t, "the group has saved a checkpoint", func() bool {
		n.turn.Lock()
		defer n.turn.Unlock()
		saved = n.replica(1).store.rows.Applied()
		return saved > 0
	})
	noError(t, overwriteWAL(filepath.Join(n.o.Dir, dirLog)))
	p := &directory.Proposal{Cluster: c.genesis.ID(), Previous: head.LastCommand, Expires: 1 << 62, Command: &directory.Condemn{Group: 1}}
	p.Sign(c.operator)
	noError(t, c.admin.Submit(c.ctx, p))

	dir := datadir.GroupDir(n.o.Dir, 1)
	pollUntil(t, "the group is exported and the WAL is rewritten", func() bool {
		_, err := os.Stat(filepath.Join(dir, datadir.FenceFile))
		return err == nil && !n.disk.walCorrupt.Load()
	})
	noError(t, n.disk.wal.Scrub())
	rows, err := storage.OpenPebble(storage.Disk(), filepath.Join(dir, dirRows), storage.PebbleOptions{})
	noError(t, err)
	if rows.Applied() < saved {
		t.Errorf("D4: the rows end at slot %d, but the export begins after slot %d", rows.Applied(), saved)
	}
	noError(t, rows.Close())
}

// Reading the WAL blocks the loop, so a failure is remembered until the WAL is replaced.
func TestUnreadableWALIsNotReadAgain(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	c.start(0)
	n, reads := c.nodes[0], 0
	c.write(c.app("default"), "key", "value")
	n.turn.Lock()
	for range 2 {
		if err := n.disk.replay(func([]byte) error { reads++; return storage.ErrCorrupt }); !errors.Is(err, errWALUnreadable) || reads != 1 {
			t.Errorf("the WAL was read %d times: %v", reads, err)
		}
	}
	n.turn.Unlock()
	pollUntil(t, "the WAL is rewritten", func() bool { n.wake(); return !n.disk.walCorrupt.Load() })
	n.turn.Lock()
	defer n.turn.Unlock()
	noError(t, n.disk.replay(func([]byte) error { return nil }))
}

// overwriteWAL damages the WAL in a directory beyond repair.
func overwriteWAL(dir string) error {
	segments, err := filepath.Glob(filepath.Join(dir, "*.segment"))
	if err != nil {
		return err
	}
	f, err := os.OpenFile(segments[len(segments)-1], os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(bytes.Repeat([]byte{0xa5}, 128<<10), 64<<10)
	return errors.Join(err, f.Close())
}

// truncateOverwrittenWAL damages the WAL, and ends a flush that has covered only group 0.
func truncateOverwrittenWAL(n *Node) error {
	if err := overwriteWAL(filepath.Join(n.o.Dir, dirLog)); err != nil {
		return err
	}
	n.disk.truncateAt = 0
	n.core.Flushed(1, 0)
	return n.flushed(flushStores([]*store{n.replica(0).store}))
}
