//go:build unix

package recoverytest

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io/fs"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// putRandom gives the keys with these numbers incompressible values.
func (c *cluster) putRandom(x *client.Client, numbers []int, values map[int][]byte) {
	for batch := range slices.Chunk(numbers, 100) {
		var txn kv.Txn
		for _, i := range batch {
			values[i] = make([]byte, 256)
			_, _ = rand.Read(values[i]) // it never fails
			txn.Then = append(txn.Then, kv.Put{Key: fmt.Appendf(nil, "key/%06d", i), Value: values[i]})
		}
		_, _, err := x.Txn(c.Context(), txn)
		c.check(err)
	}
}

func (c *cluster) requireValues(x *client.Client, values map[int][]byte) {
	c.Helper()
	next := 0
	c.check(x.Pages(c.Context(), kv.Range{Interval: kv.Prefix([]byte("key/"))}, func(page kv.RangeReply, _ int64) error {
		for _, pair := range page.KVs {
			if next++; !bytes.Equal(pair.Value, values[next-1]) {
				return fmt.Errorf("%s has another value", pair.Key)
			}
		}
		return nil
	}))
	if next != len(values) {
		c.Fatalf("%d of %d keys are there", next, len(values))
	}
}

func (c *cluster) bytesIn(dir string) (size int64) {
	c.check(filepath.Walk(c.path(dir), func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			size += info.Size()
		}
		return err
	}))
	return size
}

func TestIncrementalBackups(t *testing.T) {
	const keys = 6000
	c := newCluster(t, 6, twoGroups)
	x, current, values := c.client("old"), c.follow("old"), map[int][]byte{}
	c.write(x, inFirst)
	c.putRandom(x.Keyspace(inSecond), mathrand.Perm(keys), values)
	c.exits(0, "every keyspace", "backup series --incremental")
	full, firstParts := c.bytesIn("series"), c.glob("series/parts/*")

	c.putRandom(x.Keyspace(inSecond), mathrand.Perm(keys)[:keys/100], values)
	var received uint64
	second, err := node.BackupOptions{CacheDir: c.path("cache/tagma"), Progress: func(p node.BackupProgress) {
		if received = p.Bytes; p.Copied == 2 {
			c.exits(1, "another backup or prune is running", "backup prune series --keep 1")
		}
	}}.Incremental(t.Context(), client.Options{Dir: c.path("old/operator"), Timeout: patience}, c.path("series"))
	c.check(err)
	added := c.bytesIn("series") - full
	t.Logf("after 1%% of the keys changed, the backup wrote %d of %d bytes (%.1f%%) and received %d", added, full, 100*float64(added)/float64(full), received)
	if added*20 > full || int64(received)*2 > full || second.Damage != nil || second.Uncached != nil {
		t.Errorf("the backup is not incremental; damage: %v; cache: %v", second.Damage, second.Uncached)
	}
	forged := &control.BackedUp{BackupRecord: directory.BackupRecord{Time: 1, Groups: 1}}
	if r, _ := testcluster.Admin(c, client.Options{Dir: c.path("old/client"), Timeout: patience}).Do(t.Context(), 0, forged); !strings.Contains(r.Refusal, "backup right") {
		t.Errorf("a key without the backup right records a backup: %+v", r)
	}
	if r := current().LastBackup; r == nil || !r.Incremental || r.Bytes != second.Written || r.Groups != 2 || r.Time > second.State.Time {
		t.Errorf("the cluster has recorded %+v: %v", r, second.Unrecorded)
	}

	c.check(os.CopyFS(c.path("copy"), os.DirFS(c.path("series"))))
	parts := slices.DeleteFunc(c.glob("copy/parts/*"), func(part string) bool { // leaves the newest layer of each group
		return slices.Contains(firstParts, c.path("series/parts/"+filepath.Base(part)))
	})
	c.check(os.Remove(parts[0]))
	c.check(os.Truncate(parts[1], 10))
	c.exits(4, filepath.Base(parts[0])+" is missing", "verify copy")
	c.exits(4, filepath.Base(parts[1])+" does not match its checksum", "verify copy/"+second.Name)
	c.exits(4, "DAMAGED", "backup ls copy")
	c.exits(4, "does not depend on it", "backup copy --incremental")
	c.tagma("backup prune copy --keep 1 --damaged")
	c.exits(0, "every keyspace", "verify copy")

	c.write(x, inFirst)
	c.exits(2, "--incremental", "backup series")
	c.exits(1, "not a series", "backup old --incremental")
	c.exits(0, "written_bytes", "backup series --incremental -w json")
	c.exits(0, "would delete 000001", "backup prune series --keep 2 --dry-run")
	c.exits(0, "deleted 000001", "backup prune series --keep 2")
	c.stop("old/node-*")
	c.tagma("restore series/" + second.Name + " --spare-keys --dir new --operator old/operator")
	c.start("new/node-*")
	x = c.client("new")
	c.requireValues(x.Keyspace(inSecond), values)
	c.requireCounter(x, inFirst, 1, 1)
	c.tagma("backup series --incremental --dir new")
	c.exits(0, "of the earlier cluster", "backup ls series")
	c.exits(0, "deleted 000002", "backup prune series --keep 2")
	c.exits(0, x.Genesis().ID().String(), "verify series")
}

func TestStepsThatVerifyPrintsRepairASeries(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 4, func(*client.Genesis) {})
	c.putRandom(c.client("old"), mathrand.Perm(2000), map[int][]byte{}) // more than a backup reads of its predecessor
	c.tagma("backup series --incremental")
	for _, part := range c.glob("series/parts/*") {
		raw, err := os.ReadFile(part)
		c.check(err)
		raw[len(raw)-1] ^= 1
		c.check(os.WriteFile(part, raw, 0o600))
	}
	c.exits(4, "take a backup, and delete those backups with `tagma backup prune series --damaged`", "verify series")

	c.write(c.client("old"), "default")
	c.exits(4, "does not depend on it", "backup series --incremental")
	c.exits(4, "copy the files back, or delete those backups", "verify series")
	c.tagma("backup prune series --damaged")
	c.tagma("verify series")

	c.check(os.WriteFile(c.glob("series/.checks/ledger")[0], []byte("garbage"), 0o600))
	c.exits(4, "No other is known to", "backup series --incremental") // so there is nothing to prune
}
