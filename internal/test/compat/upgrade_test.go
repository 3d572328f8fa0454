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

// TestBuildWithOtherRootsIsRefused starts a build that places checkpoint
// boundaries differently on the directories of each protocol version.
func TestBuildWithOtherRootsIsRefused(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	source, work := testcluster.Source(t), t.TempDir()
	original := filepath.Join(source, "internal", "host", "exec", "execute.go")
	text, err := os.ReadFile(original)
	if check(t, err); !strings.Contains(string(text), "intervalTime = 2000") {
		t.Fatalf("%s no longer defines intervalTime; update this test", original)
	}
	patched, overlay, other := filepath.Join(work, "patched.go"), filepath.Join(work, "overlay.json"), filepath.Join(work, "tagma")
	check(t, os.WriteFile(patched, []byte(strings.Replace(string(text), "intervalTime = 2000", "intervalTime = 1 << 60", 1)), 0o644))
	check(t, os.WriteFile(overlay, fmt.Appendf(nil, `{"Replace": {%q: %q}}`, original, patched), 0o644))
	output(t, source, "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-w", "-overlay", overlay, "-o", other, "./cmd/tagma")

	const want = "another version of Tagma: this build computes different state roots for protocol version "
	refusedUntouched(t, want+"1", other, filepath.Join(Unpack(t, Protocol8), "node-0")) // the first that differs
	old := Unpack(t, SingleNode)
	commandFails(t, want+"1", other, "migrate", "--from", filepath.Join(old, "node-0"), "--operator", filepath.Join(old, "operator"), "--dir", filepath.Join(work, "new"))

	// The correct build, too, must stay out of a cluster that the other one founded.
	theirs := testcluster.NewCLI(t, other).Init(filepath.Join(work, "theirs"), 1)
	refusedUntouched(t, fmt.Sprint(want, client.NewestProtocol()), testcluster.Tagma(t), theirs.NodeDir(0))
}

// commandFails requires a command to fail with exit code 1 and the given text.
func commandFails(t *testing.T, want, tagma string, args ...string) {
	t.Helper()
	check(t, testcluster.NewCLI(t, tagma).Run(args...).Check(1, want))
}

// refusedUntouched requires that a node does not start and changes nothing. It returns what the node prints.
func refusedUntouched(t *testing.T, want, tagma, dir string) string {
	t.Helper()
	before := fileDigests(t, dir)
	refusal := testcluster.NewCLI(t, tagma).Expect(1, want, "start", dir)
	if after := fileDigests(t, dir); !maps.Equal(before, after) {
		t.Fatalf("%s changed from\n%x\nto\n%x", dir, before, after)
	}
	return refusal
}

func fileDigests(t *testing.T, dirs ...string) map[string][sha256.Size]byte {
	digests := map[string][sha256.Size]byte{}
	for _, dir := range dirs {
		check(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			var content []byte
			if err == nil && !entry.IsDir() {
				content, err = os.ReadFile(path)
			}
			digests[path] = sha256.Sum256(content)
			return err
		}))
	}
	return digests
}
