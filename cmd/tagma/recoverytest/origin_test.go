package recoverytest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/locals3"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/node"
)

// foundOther starts a cluster in the directory "other", which shares no key with the old one.
func (c *cluster) foundOther() {
	other := testcluster.Create(c.T, testcluster.Genesis(4))
	c.check(os.Rename(other.Dir, c.path("other")))
	other.Dir = c.path("other")
	for _, dir := range c.glob("other/node-*") {
		other.StartDir(dir, node.Options{})
	}
}

func TestForeignBackupInASeries(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 4, func(*client.Genesis) {})
	c.foundOther()
	c.tagma("put owner own")
	c.tagma("backup series --incremental")
	c.tagma("put owner foreign --dir other")
	c.tagma("backup theirs --incremental --dir other")
	copied := c.glob("theirs/000001-*")[0]
	foreign := strings.Replace(filepath.Base(copied), "000001", "000002", 1)
	c.check(os.CopyFS(c.path("series/"+foreign), os.DirFS(copied)))
	c.check(os.CopyFS(c.path("series/parts"), os.DirFS(c.path("theirs/parts"))))
	cause := foreign + " is of cluster " + c.genesis("other/client").ID().String()

	for line, code := range map[string]int{"backup ls series": 4, "backup ls series -w json": 4, "verify series": 4, "backup prune series --keep 1": 1, "backup series --incremental": 1,
		"backup prune series --keep-daily 1": 1, "restore series --keyspace default --yes": 1, "restore series --dir new --operator other/operator": 1} {
		c.exits(code, cause, line)
	}
	c.exits(0, "owner\nown", "get owner")
	c.exits(2, cause, "restore series/"+foreign+" --keyspace default --as copy")
	c.exits(2, "The backup is of cluster "+c.genesis("other/client").ID().String(), "restore series/"+foreign+" --keyspace default")

	c.exits(0, "backups left: 1", "backup prune series --keep 1 "+foreign)
	c.tagma("backup ls series")
	c.tagma("restore series --keyspace default --as copy")
	c.exits(0, "owner\nown", "get owner --keyspace copy")
}

func TestRestoreNoticesThatTheNewestBackupIsGone(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 4, func(*client.Genesis) {})
	for _, value := range []string{"old", "new"} {
		c.tagma("put balance " + value)
		c.tagma("backup series --incremental")
	}
	if text := c.exits(0, "restored", "restore series --keyspace default --as newest"); strings.Contains(text, "warning") {
		t.Errorf("the newest backup gives %s", text)
	}
	c.check(os.RemoveAll(c.glob("series/000002-*")[0]))
	c.exits(2, "has recorded a later backup", "restore series --keyspace default")
	c.exits(0, "warning: the cluster has recorded a later backup", "restore series --keyspace default --as older")
	c.exits(0, "has recorded a later backup", "restore series --keyspace default --as json -w json")

	for _, line := range []string{"backup URL", "backup URL --incremental", "backup ls URL", "backup prune URL --keep 1", "verify URL",
		"restore URL --keyspace default", "restore URL --dir new --operator old/operator"} {
		c.exits(2, "write s3://BUCKET/PREFIX", strings.Replace(line, "URL", "s3:/backups/shop", 1))
	}
	if left := c.glob("s3*"); left != nil {
		t.Errorf("a mistyped URL has created %v", left)
	}
}

func TestRestoreWithOnlyTheBucketAndTheIdentity(t *testing.T) {
	testenv.FullTier(t)
	o := newCluster(t, 6, twoGroups).withBucket(locals3.Memory())
	o.check(o.direct.EnableVersioning(t.Context()))
	o.tagma("put invoice 1 --keyspace billing")
	o.tagma(o.addBackup())
	o.tagma("table create orders --shards 4 --keyspace shop")
	o.tagma("put first 2 --table orders --keyspace shop")
	o.server.Intercept(locals3.Without("If-Match"))
	o.exits(0, "warning: cannot renew the lock", o.addBackup())
	o.server.Intercept(nil)
	o.exits(0, "freed no space: the bucket is versioned", "backup prune "+seriesURL+" --keep 1")
	for key := range o.objects() { // as after an attack on the bucket
		o.check(os.MkdirAll(filepath.Dir(o.path(key)), 0o700))
		o.check(os.WriteFile(o.path(key), o.get(key), 0o600))
	}
	o.tagma("verify shop" + identity)
	o.stop("old/node-*")
	o.check(os.RemoveAll(o.path("old")))

	o.foundOther()
	for _, operator := range []string{"absent", "other/operator"} {
		o.exits(1, "`tagma verify --list`", "restore "+seriesURL+identity+" --dir new --operator "+operator)
	}
	o.exits(0, "KEYSPACE", "verify --list "+seriesURL+identity)
	var report struct {
		Contents []struct{ Keyspace, Table string }
	}
	o.check(json.Unmarshal([]byte(o.exits(0, "", "verify --list -w json "+seriesURL+identity)), &report))
	if got, want := fmt.Sprint(report.Contents), "[{billing } {shop orders} {shop/tables }]"; got != want {
		t.Fatalf("the backup has %s, want %s", got, want)
	}
	for _, d := range report.Contents {
		line := "restore " + seriesURL + identity + " --dir other --yes --keyspace " + d.Keyspace
		if d.Table != "" {
			line += " --table " + d.Table
		}
		o.exits(0, "is of another cluster", line)
	}
	o.exits(0, "invoice\n1", "get invoice --keyspace billing --dir other")
	o.exits(0, "first\n2", "get first --table orders --keyspace shop --dir other")
}
