package compat

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/testport"
)

const allOK = "[{ok} {ok} {ok} {ok}]"

// TestRollingUpgrade follows docs/operating/upgrade.md on a cluster that the
// release wrote, while the released client keeps writing and reading.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	released, current := ReleasedBinary(t), sharedBinary(t)
	c := StartFixture(t, Clean, released)
	load := startLoad(t, released, c.Dir)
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
	awaitProtocol(t, current, c.Dir, 1)
	for range 2 { // repeating it is harmless
		output(t, "", current, "upgrade", "--dir", c.Dir, "--yes")
		awaitProtocol(t, current, c.Dir, 2)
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
		recovered := NewCluster(t, filepath.Join(t.TempDir(), "recovered"))
		for id := range 4 {
			c.Stop(id)
		}
		args := []string{"recover", "quorum", "--from", c.NodeDir(0), "--from", c.NodeDir(1), "--yes", "--dir", recovered.Dir, "--operator", filepath.Join(c.Dir, "operator")}
		for range 4 {
			args = append(args, "--node", testport.Address(t))
		}
		output(t, "", current, args...)
		refusedUntouched(t, "has format 2", released, recovered.NodeDir(0))
		for id := range 4 {
			recovered.Start(id, current)
		}
		awaitVerdicts(t, released, recovered.Dir, allOK)
		awaitProtocol(t, current, recovered.Dir, 2)
	})
}

// TestBuildWithOtherRootsIsRefused starts a build that places checkpoint
// boundaries differently on the directories of both protocol versions.
func TestBuildWithOtherRootsIsRefused(t *testing.T) {
	t.Parallel()
	source, work := CurrentSource(t), t.TempDir()
	original := filepath.Join(source, strings.TrimSpace(string(output(t, source, "git", "grep", "-l", "intervalTime = 2000", "--", ":!*_test.go", ":!*.md", ":!*.sh"))))
	text, err := os.ReadFile(original)
	check(t, err)
	patched, overlay, other := filepath.Join(work, "patched.go"), filepath.Join(work, "overlay.json"), filepath.Join(work, "tagma")
	check(t, os.WriteFile(patched, []byte(strings.Replace(string(text), "intervalTime = 2000", "intervalTime = 1 << 60", 1)), 0o644))
	check(t, os.WriteFile(overlay, fmt.Appendf(nil, `{"Replace": {%q: %q}}`, original, patched), 0o644))
	output(t, source, "go", "build", "-buildvcs=false", "-ldflags=-w", "-overlay", overlay, "-o", other, "./cmd/tagma")

	const want = "another version of Tagma: this build computes different state roots for protocol version "
	refusedUntouched(t, want+"1", other, filepath.Join(Unpack(t, Clean), "node-0"))

	// The correct build, too, must stay out of a cluster that the other one founded.
	output(t, work, other, "init", "--dir", "theirs", "--node", testport.Address(t))
	refusedUntouched(t, want+"2", sharedBinary(t), filepath.Join(work, "theirs", "node-0"))
}

// commandFails requires a command to fail with exit code 1 and the given text.
func commandFails(t *testing.T, want, tagma string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, tagma, args...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != 1 || !strings.Contains(string(out), want) {
		t.Fatalf("%s: %v\n%s\nwant exit code 1 and %q", cmd, err, out, want)
	}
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
	Eventually(t, func() error {
		var status struct {
			Groups [1]struct {
				Protocol int
				Replicas []struct{ Supported int }
			}
		}
		out, exit := exec.Command(tagma, "status", "--dir", dir, "-w", "json").Output()
		if err := json.Unmarshal(out, &status); err != nil || fmt.Sprint(status.Groups[0]) != fmt.Sprintf("{%d [{2} {2} {2} {2}]}", version) {
			return fmt.Errorf("want protocol %d, got %s (%v)", version, out, exit)
		}
		return nil
	})
}

// cliLoad writes new keys and reads them back with a tagma binary. Every command must succeed.
type cliLoad struct {
	tagma, dir string
	written    atomic.Int64 // keys 1 to written were issued, and are acknowledged once stop returns
	stop       func()
}

func startLoad(t *testing.T, tagma, dir string) *cliLoad {
	l := &cliLoad{tagma: tagma, dir: dir}
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	l.stop = func() { cancel(); writers.Wait() }
	t.Cleanup(l.stop)
	for range 2 {
		writers.Go(func() {
			// The rate is limited because each command is a new process.
			for pace := time.Tick(200 * time.Millisecond); ctx.Err() == nil; <-pace {
				key := loadKey(l.written.Add(1))
				out, err := l.run("put", key, key)
				if err == nil {
					out, err = l.run("get", key)
				}
				if err != nil || out != key+"\n"+key+"\n" {
					t.Errorf("key %s: %v\n%s", key, err, out)
					return
				}
			}
		})
	}
	return l
}

func loadKey(i int64) string { return fmt.Sprintf("k%08d", i) }

func (l *cliLoad) run(args ...string) (string, error) {
	out, err := exec.Command(l.tagma, append(args, "--dir", l.dir, "--keyspace", "load", "--timeout", "1m")...).CombinedOutput()
	return string(out), err
}

func (l *cliLoad) awaitProgress(t *testing.T) {
	t.Helper()
	want := l.written.Load() + 10
	Eventually(t, func() error {
		if got := l.written.Load(); got < want {
			return fmt.Errorf("the load is stuck at key %d", got)
		}
		return nil
	})
}

func (l *cliLoad) stopAndVerify(t *testing.T) {
	t.Helper()
	l.stop()
	var want strings.Builder
	for i := range l.written.Load() {
		want.WriteString(strings.Repeat(loadKey(i+1)+"\n", 2))
	}
	if got, err := l.run("get", "k", "--prefix"); err != nil || got != want.String() {
		t.Fatalf("want %d acknowledged keys, got %v\n%s", l.written.Load(), err, got)
	}
	t.Logf("%d writes were acknowledged and kept", l.written.Load())
}
