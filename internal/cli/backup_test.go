//go:build unix

package cli

import (
	"cmp"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/demo"
)

// TestBackup: a backup of one node is proven, and a new cluster goes on from it.
func TestBackup(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startDemo(t)
	c.ok(lines(2000), "load", "-")
	dumped := c.ok("", "dump")
	for tries, loaded, stable := 0, uint64(0), false; !stable; tries++ {
		stable = loaded > 0 && c.stable(2) >= loaded // and then one more question, with whose slots it is synced
		var s statusReport
		if err := json.Unmarshal([]byte(c.run("", "status", "-w", "json").out), &s); err != nil || tries == 500 {
			t.Fatalf("%+v: %v", s, err)
		}
		loaded = cmp.Or(loaded, s.Groups[0].Executed)
	}
	c.kill(2)
	to, next := filepath.Join(t.TempDir(), "monday"), filepath.Join(t.TempDir(), "next")
	if told := c.ok("", "backup", filepath.Join(c.dir, nodeFolder(2)), to); !strings.Contains(told, "a quorum signed it") {
		t.Errorf("backup: %s", told)
	}
	c.ok("", "verify", to)
	c.stop()
	old := c.dir
	if a := c.run("", "restore", to, "--spare-keys", "--dir", next, "--operator", filepath.Join(old, "operator")); a.code != exitDone {
		t.Fatalf("restore: %+v", a)
	}
	c.dir = next
	c.start()
	if again := c.ok("", "dump"); again != dumped {
		t.Errorf("%d bytes before, %d after", len(dumped), len(again))
	}
	c.becomes("ok ok ok ok", exitDone)
	if a := c.run("", "verify", filepath.Join(next, nodeFolder(1))); a.code != exitBad || !strings.Contains(a.out, "NOT PROVEN") {
		t.Errorf("verify of another folder: %+v", a)
	}
}

// stable is the slot of the newest stable checkpoint that a node knows of.
func (c *cluster) stable(id int) uint64 {
	var file demo.File
	var s struct{ Stable uint64 }
	text, err := os.ReadFile(filepath.Join(c.dir, "demo.json"))
	if err == nil {
		err = json.Unmarshal(text, &file)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	r, err := http.Get("http://" + file.Nodes[id].Monitor + "/debug/state")
	if err != nil {
		c.t.Fatal(err)
	}
	defer r.Body.Close()
	if err := json.NewDecoder(r.Body).Decode(&s); err != nil {
		c.t.Fatal(err)
	}
	return s.Stable
}
