package modules

import (
	"io/fs"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// TestClients has etcd's clients use a gateway, and compares it with an etcd server.
func TestClients(t *testing.T) {
	// Go repeats an old result unless the test has looked at what changed since.
	filepath.WalkDir("../..", func(_ string, d fs.DirEntry, err error) error {
		if err == nil && d.Name() == ".git" {
			return fs.SkipDir
		}
		return nil // others may write and delete there meanwhile
	})
	binary := filepath.Join(t.TempDir(), "clients.test")
	run := func(program string, args ...string) string {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Dir = "../../gateway/clients"
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return string(out)
	}
	run("go", "test", "-c", "-o", binary, ".")
	names := strings.Fields(run(binary, "-test.list", "^(Test|Fuzz|Example)"))
	if t.Failed() || len(names) == 0 {
		t.Fatal("found no tests")
	}
	// The tests mostly wait for leases and timeouts, so several processes share them.
	var shards [3][]string
	for i, name := range names {
		shards[i%len(shards)] = append(shards[i%len(shards)], name)
	}
	var running sync.WaitGroup
	for _, shard := range shards {
		running.Go(func() {
			run(binary, "-test.timeout=15m", "-test.run", "^("+strings.Join(shard, "|")+")$")
		})
	}
	running.Wait()
}
