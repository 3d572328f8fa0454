package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// The release and this build take turns on one directory. The node has no peer that could hide a shortened WAL.
func TestReleasesReadTheRepairableWAL(t *testing.T) {
	t.Parallel()
	old, current := NewestRelease.Binary(t), testcluster.Tagma(t)
	cli, want := testcluster.NewCLI(t, old), ""
	c := cli.Init(filepath.Join(t.TempDir(), "c"), 1)
	for i, binary := range []string{old, current, old, current, old, current} {
		c.Start(0, binary)
		key, value := fmt.Sprint("k", i), strings.Repeat("v", 1+2000*i)
		cli.Output("put", key, value, "--dir", c.Dir, "--timeout", "1m")
		want += key + "\n" + value + "\n"
		if got := cli.Output("get", "k", "--prefix", "--dir", c.Dir, "--timeout", "1m"); got != want {
			t.Fatalf("start %d: read %d bytes, want %d", i, len(got), len(want))
		}
		if _, err := os.Stat(filepath.Join(c.NodeDir(0), "log", "manifest.spare")); err != nil {
			t.Errorf("start %d: the second manifest is missing: %v", i, err)
		}
		if log := c.Node(0).Log(); strings.Contains(log, "corrupt") {
			t.Errorf("start %d: %s", i, log)
		}
		if i < 3 {
			c.Kill(0)
		} else {
			c.Stop(0)
		}
	}
}
