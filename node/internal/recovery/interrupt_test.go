package recovery_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/node"
)

// endsAtFile is a context that ends when it is asked while a path matches. An operation thus meets it at an exact step.
type endsAtFile struct {
	context.Context

	pattern string
	cancel  context.CancelFunc
}

func endAtFile(t *testing.T, pattern ...string) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	return endsAtFile{ctx, filepath.Join(pattern...), cancel}
}

func (c endsAtFile) Err() error {
	if found, _ := filepath.Glob(c.pattern); len(found) > 0 {
		c.cancel()
	}
	return c.Context.Err()
}

// stoppedAfterAWrite returns a stopped cluster of four nodes.
func stoppedAfterAWrite(t *testing.T) *testcluster.Cluster {
	c := testcluster.Create(t, testcluster.Genesis(4))
	for id := range 4 {
		c.Start(id, node.Options{})
	}
	writeToBoth(t, c, 1)
	c.StopAll()
	return c
}

func requireInterrupted(t *testing.T, what string, err error, parent string) {
	t.Helper()
	if left, _ := os.ReadDir(parent); !errors.Is(err, context.Canceled) || len(left) > 0 {
		t.Errorf("%s ends with %v, and leaves %v", what, err, left)
	}
}

func TestInterruptedRebuildCreatesNothing(t *testing.T) {
	t.Parallel()
	c, parent := stoppedAfterAWrite(t), t.TempDir()
	work, survivors := filepath.Join(parent, files.ScratchPrefix+"*", "work"), []string{c.NodeDir(0), c.NodeDir(1)}
	to := node.NewCluster{Dir: filepath.Join(parent, "new"), Operator: filepath.Join(c.Dir, "operator"), Rehearsal: true}

	_, err := node.RecoverContext(endAtFile(t, work, "0"), nil, []string{c.NodeDir(0), "unreadable"}, to)
	requireInterrupted(t, "a rebuild that is interrupted before its second directory", err, parent)
	_, err = node.RecoverContext(endAtFile(t, work, "operator"), nil, survivors, to)
	requireInterrupted(t, "a rebuild that is interrupted while it writes the nodes", err, parent)
	_, err = node.WriteBackupWith(endAtFile(t, work), nil, c.NodeDir(0), to.Dir, node.BackupOptions{})
	requireInterrupted(t, "a backup", err, parent)

	if s, err := node.RecoverContext(t.Context(), nil, survivors, to); err != nil || s.Created == nil || !s.Complete() {
		t.Errorf("the repeated rebuild gives %+v, %v", s, err)
	}
}

// A dry run works next to the survivors, and the real run next to the new directory.
func TestRebuildRemovesTheCopyOfAKilledDryRun(t *testing.T) {
	t.Parallel()
	c := stoppedAfterAWrite(t)
	abandoned := filepath.Join(c.Dir, files.ScratchPrefix+"killed")
	check(t, os.MkdirAll(filepath.Join(abandoned, "work"), 0o700))
	check(t, os.WriteFile(filepath.Join(abandoned, "lock"), nil, 0o600))
	to := node.NewCluster{Dir: filepath.Join(t.TempDir(), "new"), Operator: filepath.Join(c.Dir, "operator"), Rehearsal: true}
	_, err := node.Recover(nil, []string{c.NodeDir(0), c.NodeDir(1)}, to)
	check(t, err)
	if _, err := os.Stat(abandoned); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the copy is still there: %v", err)
	}
}
