//go:build unix

package recoverytest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/locals3"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/node"
)

func TestEncryptedSeriesInABucket(t *testing.T) {
	testenv.FullTier(t)
	o := newCluster(t, 6, twoGroups).withBucket(locals3.Memory())
	x, values := o.client("old"), map[int][]byte{}
	o.write(x, "default")
	o.putRandom(x.Keyspace(inSecond), rand.Perm(300), values)
	o.tagma("user add margarethe --no-password --keyspace accounting")
	o.killAt("PUT part", o.addBackup())
	o.requireListed(0)
	if left := o.glob("tmp/*"); left != nil {
		t.Errorf("%v outlive the next command", left)
	}
	o.tagma(o.addBackup())
	o.putRandom(x.Keyspace(inSecond), []int{7}, values)
	o.server.Intercept(locals3.Flaky(20))
	if text := o.exits(0, seriesURL+"/000002", o.addBackup()); strings.Contains(text, "warning") {
		t.Error("the second backup does not build on the first")
	}
	o.exits(0, "present, encrypted", "backup ls "+seriesURL)
	o.killAt("DELETE index", "backup prune "+seriesURL+" --keep 1")
	o.exits(0, "backups left: 1", "backup prune "+seriesURL+" --keep 1")
	o.requireHidden("margarethe", "accounting", "key/000007", string(values[7]))
	o.requireRefusals()
	for key := range o.objects() { // a copy of the bucket is a series too
		o.check(os.MkdirAll(filepath.Dir(o.path(key)), 0o700))
		o.check(os.WriteFile(o.path(key), o.get(key), 0o600))
	}
	o.exits(0, "every keyspace", "verify shop"+identity)

	_, part := o.anIndexAndPart()
	o.put(part, make([]byte, len(o.get(part))))
	o.exits(4, "DAMAGED", "backup ls --check "+seriesURL)
	o.exits(4, "the new backup does not depend on it", o.addBackup())
	o.exits(4, "affects 1 of 2 backups", "verify "+seriesURL+identity)
	o.tagma("restore " + seriesURL + " --keyspace " + inSecond + " --as copy" + identity)
	o.requireValues(x.Keyspace("copy"), values)
	o.tagma("backup prune --damaged " + seriesURL)
	o.exits(0, "the recipients have changed", o.addBackup()+" --encrypt-to "+o.newIdentity("second.key"))
	o.stop("old/node-*")
	o.tagma("restore " + seriesURL + " --spare-keys --dir new --operator old/operator --identity second.key")
	o.start("new/node-*")
	o.requireValues(o.client("new").Keyspace(inSecond), values)
	o.tagma(o.addBackup()) // the old directory follows, and the new cluster continues the series
	o.exits(0, o.genesis("new/client").ID().String(), "verify "+seriesURL+identity)
	o.exits(0, "backups left: 2", "backup prune "+seriesURL+" --keep 2")
}

func TestFirstInterruptEndsAReadOfABucket(t *testing.T) {
	testenv.FullTier(t)
	o := newCluster(t, 1, func(*client.Genesis) {}).withBucket(locals3.Memory())
	o.write(o.client("old"), "default")
	o.tagma(o.addBackup())
	o.tagma(o.addBackup())
	for _, line := range readingCommands {
		o.interruptAt("GET part", line+identity)
	}
	o.interruptAt("GET index", "backup ls "+seriesURL)
	o.interruptAt("GET part", "backup prune "+seriesURL+" --keep 1")
	o.check(o.direct.Delete(t.Context(), ledgerKey)) // so that the backup reads before it writes
	o.interruptAt("GET part", o.addBackup())
}

func TestNewestBackupOnTheSecondPage(t *testing.T) {
	testenv.LongTier(t)
	o := newCluster(t, 1, func(*client.Genesis) {}).withBucket(locals3.Memory())
	o.write(o.client("old"), "default")
	o.tagma(o.addBackup())
	o.inflate()
	o.requireLaterPages()
}

func TestEveryKindOfBackupInEveryPlace(t *testing.T) {
	testenv.FullTier(t)
	o := newCluster(t, 1, func(*client.Genesis) {}).withBucket(locals3.Memory())
	x := o.client("old")
	places := []struct{ prefix, encrypt, identity string }{{bucketURL + "plain-", "", ""}, {bucketURL + "encrypted-", o.encrypt, identity}, {"encrypted-", o.encrypt, identity}}
	written := int64(0)
	for _, p := range places {
		for _, flag := range []string{"", " --incremental", " --incremental"} {
			o.write(x, "default")
			written++
			o.tagma("backup " + p.prefix + "online" + p.encrypt + flag)
			o.tagma(fmt.Sprint("restore ", p.prefix, "online --keyspace default --as copy", written, p.identity))
			o.exits(0, fmt.Sprintf(`"version":%d`, written), fmt.Sprint("get counter -w json --keyspace copy", written))
		}
		o.exits(0, "deleted 000001", "backup prune --keep 2 "+p.prefix+"online")
		o.exits(0, "000003", "verify "+p.prefix+"online"+p.identity)
	}
	o.exits(0, "not encrypted", "verify "+places[0].prefix+"online"+identity)
	o.exits(0, "--cache-dir", "backup encrypted-online --incremental --cache-dir backup.key"+o.encrypt)
	for _, line := range []string{"backup encrypted-new" + o.encrypt, "backup encrypted-online --incremental" + o.encrypt, "verify encrypted-online" + identity} {
		if r := o.cli.Env("TMPDIR=backup.key").Run(strings.Fields(line)...); r.Code == 0 {
			t.Errorf("%s keeps its unencrypted copy outside TMPDIR", line)
		}
	}
	o.stop("old/node-*")
	for i, p := range places {
		o.tagma("backup old/node-0 " + p.prefix + "stopped" + p.encrypt)
		o.tagma(fmt.Sprint("restore ", p.prefix, "stopped --operator old/operator --spare-keys --dir new", i, p.identity))
	}
	o.start("new1/node-*")
	o.requireCounter(o.client("new1"), "default", written, written)
}

func TestEndedContextStopsAReadOfADirectory(t *testing.T) {
	c := newCluster(t, 1, func(*client.Genesis) {})
	c.write(c.client("old"), "default")
	c.tagma("backup single")
	c.tagma("backup series --incremental")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	interrupted := func(err error) {
		t.Helper()
		if !errors.Is(err, context.Canceled) || !errors.Is(err, node.ErrBackupInaccessible) {
			t.Errorf("want an interruption, got %v", err)
		}
	}
	for _, name := range []string{"single", "series"} {
		_, err := node.RestoreContext(ctx, nil, c.path(name), node.NewCluster{DryRun: true})
		interrupted(err)
	}
	_, err := node.ListBackupsContext(ctx, c.path("series"), true)
	interrupted(err)
	_, err = node.PruneBackupsContext(ctx, c.path("series"), node.Retention{Keep: 1}, false)
	interrupted(err)
}

func TestVerifyDownloadsEachPartOnce(t *testing.T) {
	o := newCluster(t, 1, func(*client.Genesis) {}).withBucket(locals3.Memory())
	o.tagma(o.addBackup())
	o.tagma(o.addBackup())
	var downloads atomic.Int64
	o.server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if locals3.Step(r) == "GET part" && r.Header.Get("Range") == "" {
			downloads.Add(1)
		}
		store.ServeHTTP(w, r)
	})
	o.tagma("verify " + seriesURL + identity)
	const indexesAndMarkers = 4
	if parts := len(o.objects()) - indexesAndMarkers; downloads.Load() != int64(parts) {
		t.Errorf("%d downloads of %d parts", downloads.Load(), parts)
	}
}

func TestKilledBackupLeavesAUsableCache(t *testing.T) {
	testenv.FullTier(t)
	o := newCluster(t, 1, func(*client.Genesis) {}).withBucket(locals3.Memory())
	x, values := o.client("old"), map[int][]byte{}
	o.putRandom(x, rand.Perm(300), values)
	o.tagma(o.addBackup())
	for i, step := range []string{"GET part", "PUT part", "PUT index", "PUT complete", "DELETE LOCK"} {
		o.putRandom(x, []int{i * 50}, values)
		o.killAt(step, o.addBackup())
		if text := o.exits(0, "wrote", o.addBackup()); strings.Contains(text, "because") {
			t.Errorf("after a kill at %s, the next backup does not use the cache: %s", step, text)
		}
		o.tagma("verify " + seriesURL + identity)
	}
}
