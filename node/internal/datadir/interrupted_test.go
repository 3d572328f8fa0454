package datadir

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func pathExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func TestFailedKeyGenerationCanBeRepeated(t *testing.T) {
	dir := t.TempDir()
	obstacle := filepath.Join(dir, WALDir)
	noError(t, os.WriteFile(obstacle, nil, 0o600))
	if _, err := Generate(dir); err == nil || pathExists(filepath.Join(dir, files.KeyFile)) || !pathExists(obstacle) {
		t.Fatalf("after %v, the key is left, or a file from before is gone", err)
	}
	noError(t, os.Remove(obstacle))
	_, err := Generate(dir)
	noError(t, err)
	if _, err := Generate(dir); err == nil || !pathExists(filepath.Join(dir, files.KeyFile)) {
		t.Errorf("a second key: %v; the first must stay", err)
	}
}

func TestNextKeyKeepsTheExportedLog(t *testing.T) {
	dir := t.TempDir()
	old := &multihost.Export{Fence: directory.Signature{Key: auth.PublicKey{1}}, Records: [][]byte{{1}}}
	next := &multihost.Export{Fence: directory.Signature{Key: auth.PublicKey{2}}}
	for _, x := range []*multihost.Export{old, old, next, next} { // each key exports at each start
		noError(t, WriteFence(dir, x))
	}
	for name, want := range map[string]*multihost.Export{FenceFile: old, NextFenceFile: next} {
		if got, err := os.ReadFile(filepath.Join(dir, name)); err != nil || !bytes.Equal(got, codec.Encode(want)) {
			t.Errorf("%s has %x, %v", name, got, err)
		}
	}
}

func TestOnlySeedsOfEarlierAttemptsAreRemoved(t *testing.T) {
	dir, base := t.TempDir(), message.Checkpoint{Seq: 1, Root: [32]byte{1}}
	earlier, other := seedDir(dir, 2, message.Checkpoint{}), seedDir(dir, 21, message.Checkpoint{})
	for _, seed := range []string{earlier, other, seedDir(dir, 2, base)} {
		noError(t, os.MkdirAll(seed, 0o700))
	}
	noError(t, AdoptSeed(dir, 2, base))
	if pathExists(earlier) || !pathExists(other) || !pathExists(filepath.Join(GroupDir(dir, 2), RowsDir)) {
		t.Errorf("the earlier seed exists: %t; that of another group exists: %t", pathExists(earlier), pathExists(other))
	}
}
