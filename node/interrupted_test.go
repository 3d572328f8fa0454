package node

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/pbft"
)

func pathExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func TestOnlyAbandonedScratchIsRemoved(t *testing.T) {
	parent := t.TempDir()
	abandoned := filepath.Join(parent, files.ScratchPrefix+"killed")
	noError(t, os.MkdirAll(filepath.Join(abandoned, scratchWork), 0o700))
	noError(t, os.WriteFile(filepath.Join(abandoned, scratchLock), nil, 0o600))
	noError(t, withScratch(filepath.Join(parent, "a"), func(running string) error {
		return withScratch(filepath.Join(parent, "b"), func(string) error {
			if pathExists(abandoned) || !pathExists(running) {
				t.Errorf("the abandoned one exists: %t; the one in use exists: %t", pathExists(abandoned), pathExists(running))
			}
			return nil
		})
	}))
	if left, _ := os.ReadDir(parent); len(left) > 0 {
		t.Errorf("%v is left", left)
	}
}

func TestLinkInAScratchDirectoryIsNotFollowed(t *testing.T) {
	parent := t.TempDir()
	planted, target := filepath.Join(parent, files.ScratchPrefix+"planted"), filepath.Join(parent, "target")
	noError(t, os.MkdirAll(filepath.Join(planted, scratchWork), 0o700))
	noError(t, os.WriteFile(target, []byte("kept"), 0o600))
	noError(t, os.Symlink(target, filepath.Join(planted, scratchLock)))
	noError(t, withScratch(filepath.Join(parent, "a"), func(string) error { return nil }))
	if got, err := os.ReadFile(target); string(got) != "kept" {
		t.Errorf("the link's target has %q, %v", got, err)
	}
}

func TestFailedKeyGenerationCanBeRepeated(t *testing.T) {
	dir := t.TempDir()
	obstacle := filepath.Join(dir, dirLog)
	noError(t, os.WriteFile(obstacle, nil, 0o600))
	if _, err := Generate(dir); err == nil || pathExists(filepath.Join(dir, fileKey)) || !pathExists(obstacle) {
		t.Fatalf("after %v, the key is left, or a file from before is gone", err)
	}
	noError(t, os.Remove(obstacle))
	_, err := Generate(dir)
	noError(t, err)
	if _, err := Generate(dir); err == nil || !pathExists(filepath.Join(dir, fileKey)) {
		t.Errorf("a second key: %v; the first must stay", err)
	}
}

func TestNextKeyKeepsTheExportedLog(t *testing.T) {
	dir := t.TempDir()
	old := &multihost.Export{Fence: directory.Signature{Key: auth.PublicKey{1}}, Records: [][]byte{{1}}}
	next := &multihost.Export{Fence: directory.Signature{Key: auth.PublicKey{2}}}
	for _, x := range []*multihost.Export{old, old, next, next} { // each key exports at each start
		noError(t, writeFence(dir, x))
	}
	for name, want := range map[string]*multihost.Export{fileFence: old, fileNextFence: next} {
		if got, err := os.ReadFile(filepath.Join(dir, name)); err != nil || !bytes.Equal(got, codec.Encode(want)) {
			t.Errorf("%s has %x, %v", name, got, err)
		}
	}
}

func TestOnlySeedsOfEarlierAttemptsAreRemoved(t *testing.T) {
	dir, base := t.TempDir(), pbft.Checkpoint{Seq: 1, Root: [32]byte{1}}
	earlier, other := seedDir(dir, 2, pbft.Checkpoint{}), seedDir(dir, 21, pbft.Checkpoint{})
	for _, seed := range []string{earlier, other, seedDir(dir, 2, base)} {
		noError(t, os.MkdirAll(seed, 0o700))
	}
	noError(t, adoptSeed(dir, 2, base))
	if pathExists(earlier) || !pathExists(other) || !pathExists(filepath.Join(groupDir(dir, 2), dirRows)) {
		t.Errorf("the earlier seed exists: %t; that of another group exists: %t", pathExists(earlier), pathExists(other))
	}
}

func TestBackupWaitsOnlyForMovesThatAdvance(t *testing.T) {
	var w moveWatch
	began := time.Now()
	for second, c := range []struct {
		progress uint64
		stalled  bool
	}{{0, false}, {0, false}, {5, false}, {4, false}, {5, true}, {6, false}} {
		if got := w.stalled(c.progress, began.Add(time.Duration(second)*time.Second), time.Second); got != c.stalled {
			t.Errorf("after %d s, the move has stalled: %t", second, got)
		}
	}
}
