//go:build unix

package repairtest

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// damagedEverywhere returns a stopped cluster in which each node has lost other rows, and its dump.
func damagedEverywhere(t *testing.T) (c *cluster, dump string) {
	c = loaded(t, generate(t, 2000, 200))
	dump = c.cli.Output("dump", "--timeout", "2m")
	c.Stop(0, 1, 2, 3)
	for id := range replicas {
		c.damageValue(id, valueOf(200+400*id, 200))
	}
	return c, dump
}

// recoverFrom returns the arguments of a recovery from some nodes.
func (c *cluster) recoverFrom(ids ...int) []string {
	args := []string{"recover", "quorum", "--operator", filepath.Join(c.Dir, "operator")}
	for _, id := range ids {
		args = append(args, "--from", c.NodeDir(id))
	}
	return args
}

// requireDump runs a command that creates a cluster, and compares that cluster's records.
func (c *cluster) requireDump(want string, command ...string) {
	dir := filepath.Join(c.t.TempDir(), "new")
	c.cli.Output(append(command, "--spare-keys", "--dir", dir)...)
	created := testcluster.Attach(c.t, dir)
	created.StartAll(c.binary)
	testcluster.Await(c.t, func() error { return c.cli.Run("status", "--dir", dir).Err() })
	if got := c.cli.Output("dump", "--dir", dir, "--timeout", "2m"); got != want {
		c.t.Errorf("the new cluster has %d bytes of records, which differ from the old %d", len(got), len(want))
	}
	created.Kill(0, 1, 2, 3)
}

var unrecoverableKeys = regexp.MustCompile(`no store has an intact copy of \d+ of its rows, from key "([^"]+)" of keyspace "default", up to key "([^"]+)"`)

func TestRecoverCombinesDamagedStores(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c, want := damagedEverywhere(t)
	for id := range replicas {
		c.zeroBlocks(id, "*.tree", 2)
	}
	for _, id := range []int{0, 1, 2} { // as release e8da1be does
		check(t, os.Rename(filepath.Join(c.NodeDir(id), "rows"), filepath.Join(c.NodeDir(id), "rows-damaged")))
	}
	c.requireDump(want, append(c.recoverFrom(0, 1, 2, 3), "--yes")...)
	c.cli.Expect(0, "every acknowledged write is in it", c.recoverFrom(0, 1, 2)...)
}

func TestRecoverNamesWhatNoStoreHas(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c, key := loaded(t, generate(t, 500, 200)), keyOf(250)
	c.Stop(0, 1, 2, 3)
	for _, id := range []int{0, 1} {
		c.damageValue(id, valueOf(250, 200))
	}
	for _, command := range [][]string{c.recoverFrom(0, 1), {"backup", c.NodeDir(0), filepath.Join(t.TempDir(), "backup")}} {
		text := c.cli.Expect(1, "is damaged", command...)
		if ends := unrecoverableKeys.FindStringSubmatch(text); ends == nil || key < ends[1] || key > ends[2] {
			t.Errorf("%s does not name the lost key %q", command[0], key)
		}
	}
}

func TestBackupOfDamagedStores(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c, want := damagedEverywhere(t)
	c.StartAll(c.binary)
	c.awaitHealth() // nothing has read the damaged rows yet
	backup := filepath.Join(t.TempDir(), "backup")
	c.cli.Output("backup", backup, "--timeout", "2m")
	c.Kill(0, 1, 2, 3)
	c.requireDump(want, "restore", backup, "--operator", filepath.Join(c.Dir, "operator"))
}
