package node

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// damage turns a bit of a file, at an offset.
func damage(t *testing.T, path string, at int) {
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	raw[at] ^= 1
	if err := os.WriteFile(path, raw, 0o600); err != nil {
		t.Fatal(err)
	}
}

// files lists those of a node's folder that match.
func (c *cluster) files(id int, pattern string) []string {
	names, err := filepath.Glob(filepath.Join(c.dirs[id], pattern))
	if err != nil || len(names) == 0 {
		c.t.Fatalf("no %s: %v", pattern, err)
	}
	return names
}

// Either would count as a second intact log, and so hide a loss of writes.
func TestSalvageRefusesAStrangerAndADuplicate(t *testing.T) {
	t.Parallel()
	c, other := newCluster(t, 4), newCluster(t, 4)
	for second, want := range map[string]string{other.dirs[1]: "belongs to another cluster", c.dirs[0]: "are both of node 0"} {
		if _, err := Salvage(t.TempDir(), []string{c.dirs[0], second}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

// TestSalvageOfDamagedRows: the log of a node whose rows are damaged proves a write that
// another node, whose state is sound, has missed.
func TestSalvageOfDamagedRows(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newCluster(t, 4)
	c.start(0, 1, 2, 3)
	a := c.app("default")
	for i := range 20 {
		c.write(a, fmt.Sprint(i), strings.Repeat("before", 200))
	}
	c.settled(3, 0)
	c.stop(3)
	c.write(a, "k", "acknowledged")
	c.settled(2, 0)
	at, _ := c.standing(2)
	c.stop(0, 1, 2)
	for pattern, offset := range map[string]int{"/MANIFEST-*": 20, "/*.sst": 1000} {
		for range 2 { // damaged, and whole again
			s, err := Salvage(t.TempDir(), []string{c.dirs[2], c.dirs[3]})
			if err != nil || s.State.Seq < at.Executed {
				t.Errorf("%s: an acknowledged write is lost: %+v, %v", pattern, s, err)
			}
			for _, name := range c.files(2, dirRows+pattern) {
				damage(t, name, offset)
			}
		}
	}
}

// TestSalvageOfAYoungCluster: all lose their power before the first checkpoint, and only the
// logs tell of a write.
func TestSalvageOfAYoungCluster(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	operator, key := t.TempDir(), newKey(t)
	noError(t, client.WriteKey(filepath.Join(operator, fileKey), key))
	c := newCluster(t, 4, func(g *client.Genesis) { g.Operators = []string{auth.NewSigner(key).Public().String()} })
	c.start(0, 1, 2, 3)
	c.write(c.app("default"), "k", "acknowledged")
	c.settled(1, 0, 2, 3)
	dirs := []string{filepath.Join(t.TempDir(), "1"), filepath.Join(t.TempDir(), "2")}
	for i, dir := range dirs { // as they are now: a stop would flush the rows
		if err := errors.Join(os.CopyFS(dir, runningDir{os.DirFS(c.dirs[1+i])}), os.Chmod(filepath.Join(dir, "key.pem"), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	c.stop(0, 1, 2, 3)
	s, err := Salvage(t.TempDir(), dirs)
	if err != nil || s.State.Seq == 0 || s.State.Seq < s.Known() {
		t.Errorf("an acknowledged write is lost: %+v, %v", s, err)
	}
	requireBumpAfterLoss(t, dirs, operator)
}

// runningDir hides the temporary files with which a running node replaces the small files beside its stores.
type runningDir struct{ fs.FS }

func (d runningDir) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, err := fs.ReadDir(d.FS, name)
	return slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return name == "." && temporaryName.MatchString(e.Name()) }), err
}

var temporaryName = regexp.MustCompile(`\.[A-Z2-7]{16}$`)

// requireBumpAfterLoss takes two survivors of four, which have every write only together.
func requireBumpAfterLoss(t *testing.T, dirs []string, operator string) {
	for count, lossy := range map[int]bool{1: true, 2: false} {
		s, err := Recover(nil, dirs[:count], NewCluster{Dir: filepath.Join(t.TempDir(), "new"), Operator: operator})
		noError(t, err)
		if (s.Created.Recovered.Root != hex.EncodeToString(s.State.Root[:])) != lossy || (s.Bump.To != 0) != lossy {
			t.Errorf("with %d survivors, the revisions change by %+v", count, s.Bump)
		}
	}
}

// TestSalvageOfADamagedLog: the rows of the last folder are sound. That its log is not is
// told, since it may have known of more.
func TestSalvageOfADamagedLog(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4)
	c.start(0, 1, 2, 3)
	a := c.app("default")
	for range 20 {
		c.write(a, "k", "acknowledged")
	}
	c.settled(2, 0)
	at, _ := c.standing(2)
	c.stop(0, 1, 2, 3) // cleanly: all rows are flushed
	segments := c.files(2, dirLog+"/*.segment")
	for _, blocks := range [][]int{{5, 6, 7, 8}, {9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19}} { // a page, and then its parity too
		beyondRepair := len(blocks) > 4
		for _, block := range blocks {
			damage(t, segments[len(segments)-1], block*4096+10)
			damage(t, segments[len(segments)-1], block*4096+4090)
		}
		s, err := Salvage(t.TempDir(), []string{c.dirs[2]})
		if err != nil {
			t.Fatal(err)
		}
		if s.State.Seq < at.Executed || s.Survivors[0].Damaged != beyondRepair {
			t.Errorf("slot %d of %d; its log is damaged: %v", s.State.Seq, at.Executed, s.Survivors[0].Damaged)
		}
	}
}

// TestSalvageWithoutEpochs: the folder of a member with a new key lost the small file that
// says so. Log and rows tell the same.
func TestSalvageWithoutEpochs(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newCluster(t, 4)
	c.genesis.Renewal = true
	c.found()
	c.start(0, 1, 2, 3)
	a := c.app("default")
	c.write(a, "k", "before")
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	c.stop(2)
	if err := os.RemoveAll(filepath.Join(c.dirs[2], dirLog)); err != nil {
		t.Fatal(err)
	}
	if err := Join(ctx, Options{Dir: c.dirs[2]}); err != nil {
		t.Fatal(err)
	}
	c.start(2)
	c.settled(2, 0)
	at, _ := c.standing(2)
	c.stop(0, 1, 2, 3)
	if err := errors.Join(os.RemoveAll(filepath.Join(c.dirs[2], "epochs")), os.Remove(filepath.Join(c.dirs[2], files.DirectoryFile))); err != nil {
		t.Fatal(err)
	}
	if s, err := Salvage(t.TempDir(), []string{c.dirs[2], c.dirs[3]}); err != nil || s.State.Seq < at.Executed {
		t.Errorf("%+v, %v", s, err)
	}
}

// TestStopDoesNotHideAmnesia: a node is told to stop while a link's goroutine finds out that
// its log is not the newest. The log is set aside all the same.
func TestStopDoesNotHideAmnesia(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4)
	c.start(0, 1, 2, 3)
	c.write(c.app("default"), "k", "v")
	c.settled(2, 0)
	n := c.nodes[2]
	n.turn.Lock() // as the link's goroutine
	n.Stop()
	n.take(func() error { return ErrAmnesia })
	n.turn.Unlock()
	if err := n.Wait(); err == nil {
		t.Error("the node stopped cleanly")
	}
	c.nodes[2] = nil
	if n, err := Start(Options{Dir: c.dirs[2]}); err == nil {
		t.Error("it starts with a log that forgot votes")
		n.Stop()
		n.Wait()
	}
}
