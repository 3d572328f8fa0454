package recovery_test

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/recovery"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// forgeRows changes a value in place, and leaves the trees and so the root as they are.
func forgeRows(t *testing.T, dir string) {
	rows, err := storage.OpenPebble(storage.Disk(), filepath.Join(dir, datadir.RowsDir), storage.PebbleOptions{})
	check(t, err)
	forged := map[string][]byte{}
	rows.Scan(nil, nil, func(key, value []byte) bool {
		if bytes.Contains(value, []byte("honest")) {
			forged[string(key)] = bytes.ReplaceAll(value, []byte("honest"), []byte("forged"))
		}
		return true
	})
	if len(forged) == 0 {
		t.Fatal("the store does not have the value")
	}
	for key, value := range forged {
		rows.Set([]byte(key), value)
	}
	rows.Commit(rows.Applied())
	_, err = rows.Flush()
	check(t, err)
	check(t, rows.Close())
}

// withStableWrite returns a running cluster whose last slot is stable on all nodes.
func withStableWrite(t *testing.T) *testcluster.Cluster {
	c := testcluster.Start(t, testcluster.Genesis(4), node.Options{})
	x := testcluster.Connect(t, c.Options)
	_, _, err := x.Put(t.Context(), kv.Put{Key: []byte("k"), Value: []byte("honest")})
	check(t, err)
	_, _, err = x.Get(t.Context(), []byte("k")) // the put may return before any replica has executed it
	check(t, err)
	awaitStable(t, x)
	return c
}

// awaitStable waits until all members of a client's group have executed the same slots, and the last one is stable.
func awaitStable(t *testing.T, x *client.Client) {
	testcluster.Until(t, "a stable checkpoint of the write", func() bool {
		probes := x.Probe(t.Context())
		for _, p := range probes {
			if p.Report == nil || p.Report.Executed == 0 || p.Report.Stable != p.Report.Executed || p.Report.Stable != probes[0].Report.Stable {
				return false
			}
		}
		return true
	})
}

func TestLiarIsNeverPreferredToACertificate(t *testing.T) {
	t.Parallel()
	c := withStableWrite(t)
	c.StopAll()
	honest := c.NodeDir(0)
	want, err := node.Salvage(t.TempDir(), []string{honest})
	check(t, err)
	check(t, recovery.ForgeNewerState(c.NodeDir(1), c.Genesis))
	check(t, recovery.SaveParkedSlots(c.NodeDir(2), c.Genesis))
	forgeRows(t, c.NodeDir(2))
	check(t, recovery.ForgeNewerState(c.NodeDir(3), c.Genesis))
	check(t, recovery.ForgeLoneEpoch(c.NodeDir(3), want.State))
	if s, err := node.Salvage(t.TempDir(), []string{c.NodeDir(1)}); err != nil || len(s.Unproven) != 1 || len(want.Unproven) != 0 {
		t.Errorf("of sole directories, exactly the liar's must count as unproven: %+v, %+v, %v", s, want, err)
	}
	for _, liar := range []string{c.NodeDir(1), c.NodeDir(2), c.NodeDir(3)} {
		for _, dirs := range [][]string{{liar, honest}, {honest, liar}} {
			s, err := node.Salvage(t.TempDir(), dirs)
			if check(t, err); s.State != want.State || s.Newest != s.Survivors[slices.Index(dirs, honest)] {
				t.Errorf("of %v, the state of %s is taken: %+v, want %+v", dirs, s.Newest.Dir, s.State, want.State)
			}
		}
	}
	check(t, os.RemoveAll(filepath.Join(honest, datadir.RowsDir)))
	if s, err := node.Salvage(t.TempDir(), []string{c.NodeDir(1), honest}); err == nil && s.State != want.State {
		t.Errorf("without a sound state, the liar's is taken: %+v", s.State)
	}
}

// A store has a slot's record without its rows, either parked or saved. The log still leads to that slot.
func TestWrongRowsAreNotBlamedOnTheMachine(t *testing.T) {
	t.Parallel()
	c, wal := withStableWrite(t), t.TempDir()
	dir := c.NodeDir(0)
	testcluster.Await(t, func() error { // before a stop notes that the rows are flushed
		check(t, os.RemoveAll(wal))
		return datadir.CopyDir(wal, filepath.Join(dir, datadir.WALDir))
	})
	c.StopAll()
	check(t, os.RemoveAll(filepath.Join(dir, datadir.WALDir)))
	check(t, datadir.CopyDir(filepath.Join(dir, datadir.WALDir), wal))
	check(t, recovery.SaveParkedSlots(dir, c.Genesis))
	dirs, path := []string{dir, c.NodeDir(1)}, filepath.Join(dir, datadir.RowsDir)
	want, err := node.Salvage(t.TempDir(), dirs)
	check(t, err)
	rows, err := storage.OpenPebble(storage.Disk(), path, storage.PebbleOptions{})
	check(t, err)
	record, _ := rows.Peek(engine.RecordKey(0))
	slot := rows.Applied()
	check(t, rows.Close())
	for _, parked := range []bool{true, false} {
		check(t, os.RemoveAll(path))
		rows, err := storage.OpenPebble(storage.Disk(), path, storage.PebbleOptions{})
		check(t, err)
		if parked {
			const spaceParked, headerBytes = 10, 9
			rows.Set(engine.SlotKey(spaceParked, 0, slot), append(make([]byte, headerBytes), record...))
			rows.Commit(0)
		} else {
			rows.Set(engine.RecordKey(0), record)
			rows.Commit(slot)
		}
		_, err = rows.Flush()
		check(t, err)
		check(t, rows.Close())
		if s, err := node.Salvage(t.TempDir(), dirs); err != nil || s.State != want.State {
			t.Errorf("parked %t: %+v, %v", parked, s, err)
		}
	}
}

// Alone, a liar's state would be used with a warning. Beside one other, its log would rule out a loss.
func TestConvictedLiarVouchesForNothing(t *testing.T) {
	t.Parallel()
	g := testcluster.Genesis(4)
	g.Demo = true
	c := testcluster.Create(t, g)
	c.Start(3, node.Options{Behave: testcluster.Equivocate})
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	check(t, err)
	c.Start(2, node.Options{Log: slog.New(slog.NewTextHandler(log, nil))})
	for id := range 2 {
		c.Start(id, node.Options{})
	}
	x := testcluster.Connect(t, c.Options)
	testcluster.Until(t, "nodes 2 and 3 have saved the conviction", func() bool {
		_, _, err := x.Put(t.Context(), kv.Put{Key: []byte("k"), Value: []byte("honest")})
		check(t, err)
		return !slices.ContainsFunc([]int{2, 3}, func(id int) bool {
			_, known, err := files.ReadKnown(c.NodeDir(id))
			return err != nil || !known.Convicted(3)
		})
	})
	c.StopAll()
	check(t, log.Close())
	if text, err := os.ReadFile(log.Name()); err != nil || bytes.Count(text, []byte(`msg="a node was convicted of lying" convicted=3`)) != 1 {
		t.Errorf("node 2 has not logged the conviction once (%v):\n%s", err, text)
	}
	if s, err := node.Salvage(t.TempDir(), []string{c.NodeDir(2), c.NodeDir(3)}); err != nil || s.Complete() || s.Intact() != 1 || len(s.Unproven) > 0 {
		t.Errorf("beside a correct node: %+v, %v", s, err)
	}
	want, err := node.Salvage(t.TempDir(), []string{c.NodeDir(0), c.NodeDir(1), c.NodeDir(2), c.NodeDir(3)})
	if check(t, err); !want.Complete() {
		t.Errorf("beside all others: %+v", want)
	}
	check(t, recovery.ForgeNewerState(c.NodeDir(3), c.Genesis))
	if s, err := node.Salvage(t.TempDir(), []string{c.NodeDir(3)}); err == nil && (len(s.Unproven) > 0 || s.State.Seq > want.State.Seq) {
		t.Errorf("alone, its word counts: %+v", s)
	}
}
