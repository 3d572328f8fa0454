//go:build unix

package cli

import (
	"encoding/json"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/demo"
)

// TestImportFollows takes over one keyspace from the gateway of another, which answers
// as an etcd does: leases without keys too, made before and during the import, and though
// the first connection breaks.
func TestImportFollows(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := startDemo(t)
	text, err := os.ReadFile(filepath.Join(c.dir, "demo.json"))
	var file demo.File
	if err == nil {
		err = json.Unmarshal(text, &file)
	}
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for broken := false; ; broken = true {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", file.Gateway)
			if err != nil || !broken {
				in.Close()
				continue
			}
			go io.Copy(in, out)
			go io.Copy(out, in)
		}
	}()
	grant := func() string { return strings.Fields(c.ok("", "lease", "grant", "600"))[1] }
	arrives := func(lease string) {
		t.Helper()
		for end := time.Now().Add(time.Minute); !strings.Contains(c.ok("", "lease", "list", "--keyspace", "other"), lease); {
			if time.Now().After(end) {
				t.Fatalf("lease %s is not taken over", lease)
			}
		}
	}
	lease := grant()
	c.ok("", "put", "a", "1")
	run := c.cli().Start("import", "etcd", "--endpoint", "http://"+l.Addr().String(), "--keyspace", "other", "--follow")
	arrives(lease)
	arrives(grant())
	if err := run.Stop(syscall.SIGINT); err != nil {
		t.Errorf("the import ends with %v", err)
	}
	if got := run.Stderr.String(); !strings.HasSuffix(got, "\nstopped following; the keyspace has etcd's data up to revision 2\n") {
		t.Errorf("the import does not say how far it came: %q", got)
	}
	if got := c.ok("", "get", "a", "--keyspace", "other"); got != "a\n1\n" {
		t.Errorf("get: %q", got)
	}
	if code, stderr := withoutOutput(t, "import", "etcd", "--endpoint", file.Gateway, "--follow", "--keyspace", "third", "--dir", c.dir); code != exitUnknown || !strings.Contains(stderr, "are not followed") {
		t.Errorf("without an output: exit code %d: %s", code, stderr)
	}
}

func TestCompactionSkipsNoRevisionOfAnImportThatFollows(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startDemo(t)
	text, err := os.ReadFile(filepath.Join(c.dir, "demo.json"))
	if err != nil {
		t.Fatal(err)
	}
	var file demo.File
	if err := json.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}
	inCopy := func(line string) string { return c.ok("", strings.Fields(line+" --keyspace copy")...) }
	await := func(line, want string) {
		t.Helper()
		testcluster.Until(t, want, func() bool { return strings.Contains(inCopy(line), want) })
	}
	compacts := func(want string) {
		t.Helper()
		if got := inCopy("compaction --current"); got != want {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
	c.ok("", "put", "a", "1")
	run := c.cli().Start("import", "etcd", "--endpoint", file.Gateway, "--keyspace", "copy", "--follow")
	await("get a -w json", `"revision":2`)
	c.ok("", "put", "b", "1") // after the snapshot
	c.ok("", "del", "a")
	await("get a -w json", `"revision":4`)
	compacts("compacted revision 4\n")
	c.ok("", "del", "b")
	await("get b -w json", `"revision":5`)
	if err := run.Stop(syscall.SIGINT); err != nil {
		t.Fatalf("the import ends with %v: %s", err, run.Stderr)
	}
	compacts("compacted revision 6\n")
}
