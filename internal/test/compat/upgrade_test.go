package compat

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

const allOK = "[{ok} {ok} {ok} {ok}]"

// TestRollingUpgrade follows docs/operating/upgrade.md on a cluster that the first
// release wrote, while the released client keeps writing and reading.
func TestRollingUpgrade(t *testing.T) {
	testenv.LongTier(t)
	t.Parallel()
	released, current := Release1.Binary(t), testcluster.Tagma(t)
	c := StartFixture(t, Clean, released)
	load := startCommands(t, released, c.Dir)
	for id := range 4 {
		load.awaitProgress(t)
		awaitVerdicts(t, current, c.Dir, allOK)
		commandFails(t, fmt.Sprintf("node %d supports only protocol version 1", id), current, "upgrade", "--dir", c.Dir, "--yes")
		c.Stop(id)
		load.awaitProgress(t)
		commandFails(t, fmt.Sprintf("node %d does not answer", id), current, "upgrade", "--dir", c.Dir, "--yes")
		c.Start(id, current)
	}
	awaitVerdicts(t, current, c.Dir, allOK)
	commandFails(t, "operator", current, "upgrade", "--dir", c.Dir, "--yes", "--operator", filepath.Join(c.Dir, "client"))
	output(t, "", current, "upgrade", "--dir", c.Dir)
	if got := output(t, "", current, "upgrade", "--dir", c.Dir, "--to", "2"); !strings.Contains(got, "--yes --to 2") {
		t.Errorf("the advice would enable more than version 2:\n%s", got)
	}
	awaitProtocol(t, current, c.Dir, 1)
	for range 2 { // repeating it is harmless
		output(t, "", current, "upgrade", "--dir", c.Dir, "--yes", "--timeout", "2m")
		awaitProtocol(t, current, c.Dir, client.NewestProtocol())
	}

	load.awaitProgress(t)
	c.Stop(1)
	refusedUntouched(t, "has format 2, this build knows format 1", released, c.NodeDir(1))
	c.Start(1, current)
	load.awaitProgress(t)
	load.stopAndVerify(t)
	awaitVerdicts(t, released, c.Dir, allOK) // evidence against a node would make it "lying"
	checkContents(t, c.Dir)

	t.Run("a new member needs the new version", func(t *testing.T) {
		c.Stop(3)
		check(t, os.RemoveAll(c.NodeDir(3)))
		output(t, "", current, "node", "replace", "3", "--dir", c.Dir, "--out", c.NodeDir(3))
		refusedUntouched(t, "has format 2", released, c.NodeDir(3))
		c.Start(3, current)
		awaitVerdicts(t, current, c.Dir, allOK)
	})
	t.Run("a recovered cluster keeps the version and the released clients", func(t *testing.T) {
		recovered := testcluster.Attach(t, filepath.Join(t.TempDir(), "recovered"))
		c.Stop(0, 1, 2, 3)
		args := []string{"recover", "quorum", "--from", c.NodeDir(0), "--from", c.NodeDir(1), "--yes", "--spare-keys", "--operator", filepath.Join(c.Dir, "operator")}
		args = append(args, testcluster.AddressFlags(t, "--node", 4)...)
		bump := testcluster.NewCLI(t, current).Run(append(args, "--bump-revision", "1000", "--dir", filepath.Join(t.TempDir(), "bumped"))...)
		if bump.Check(0, "1000") != nil || strings.Contains(bump.Text(), "--mark-compacted") {
			t.Errorf("the recovery fails, or warns of what only older versions do: %s", bump)
		}
		output(t, "", current, append(args, "--dir", recovered.Dir)...)
		refusedUntouched(t, "has format 2", released, recovered.NodeDir(0))
		recovered.StartAll(current)
		awaitVerdicts(t, released, recovered.Dir, allOK)
		awaitProtocol(t, current, recovered.Dir, client.NewestProtocol())
		output(t, "", current, "put", "key", "value", "--dir", recovered.Dir, "--timeout", "1m")
		if s, err := operate(t, recovered).conn.Directory(t.Context()); err != nil || s.Protocol() != client.NewestProtocol() || s.Upgrade == nil {
			t.Errorf("the directory has not inherited the upgrade: %+v, %v", s, err)
		}
	})
}

// TestBuildWithOtherRootsIsRefused starts a build that places checkpoint
// boundaries differently on the directories of each protocol version.
func TestBuildWithOtherRootsIsRefused(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	source, work := testcluster.Source(t), t.TempDir()
	original := filepath.Join(source, "host", "internal", "exec", "execute.go")
	text, err := os.ReadFile(original)
	if check(t, err); !strings.Contains(string(text), "intervalTime = 2000") {
		t.Fatalf("%s no longer defines intervalTime; update this test", original)
	}
	patched, overlay, other := filepath.Join(work, "patched.go"), filepath.Join(work, "overlay.json"), filepath.Join(work, "tagma")
	check(t, os.WriteFile(patched, []byte(strings.Replace(string(text), "intervalTime = 2000", "intervalTime = 1 << 60", 1)), 0o644))
	check(t, os.WriteFile(overlay, fmt.Appendf(nil, `{"Replace": {%q: %q}}`, original, patched), 0o644))
	output(t, source, "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-w", "-overlay", overlay, "-o", other, "./cmd/tagma")

	const want = "another version of Tagma: this build computes different state roots for protocol version "
	refusedUntouched(t, want+"1", other, filepath.Join(Unpack(t, Clean), "node-0"))
	refusedUntouched(t, want+"1", other, filepath.Join(Unpack(t, GroupsClean), "node-0")) // the first that differs

	// The correct build, too, must stay out of a cluster that the other one founded.
	theirs := testcluster.NewCLI(t, other).Init(filepath.Join(work, "theirs"), 1)
	refusedUntouched(t, fmt.Sprint(want, client.NewestProtocol()), testcluster.Tagma(t), theirs.NodeDir(0))
}

// commandFails requires a command to fail with exit code 1 and the given text.
func commandFails(t *testing.T, want, tagma string, args ...string) {
	t.Helper()
	check(t, testcluster.NewCLI(t, tagma).Run(args...).Check(1, want))
}

func refusedUntouched(t *testing.T, want, tagma, dir string) {
	t.Helper()
	before := fileDigests(t, dir)
	commandFails(t, want, tagma, "start", dir)
	if after := fileDigests(t, dir); !maps.Equal(before, after) {
		t.Fatalf("%s changed from\n%x\nto\n%x", dir, before, after)
	}
}

func fileDigests(t *testing.T, dir string) map[string][sha256.Size]byte {
	digests := map[string][sha256.Size]byte{}
	check(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		var content []byte
		if err == nil && !entry.IsDir() {
			content, err = os.ReadFile(path)
		}
		digests[path] = sha256.Sum256(content)
		return err
	}))
	return digests
}

// awaitProtocol waits until status shows the version in force, and four new builds.
func awaitProtocol(t *testing.T, tagma, dir string, version int) {
	t.Helper()
	want := fmt.Sprintf("{%d [{%d} {%[2]d} {%[2]d} {%[2]d}]}", version, client.NewestProtocol())
	awaitStatus(t, tagma, dir, "protocols "+want, func(groups []groupStatus[struct{ Supported int }], _ int) bool { return fmt.Sprint(groups[0]) == want })
}
