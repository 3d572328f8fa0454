//go:build unix

package recoverytest

import (
	"errors"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/node"
)

func TestBackupUnderLoadDuringRebalancing(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 4, func(g *client.Genesis) { g.Settings = map[string]string{"move-page-bytes": "1KiB"} })
	x, current := c.client("old"), c.follow("old")
	var acknowledged [32]atomic.Int64
	var stop atomic.Bool
	var writers sync.WaitGroup
	defer func() { stop.Store(true); writers.Wait() }()
	for i := range acknowledged {
		c.check(c.increment(x, strconv.Itoa(i)))
		acknowledged[i].Add(1)
	}
	rate := time.Tick(20 * time.Millisecond)
	for first := range 4 {
		writers.Go(func() {
			for i := first; !stop.Load(); i = (i + 4) % len(acknowledged) {
				if err := c.increment(x, strconv.Itoa(i)); err != nil {
					t.Error(err)
					return
				}
				acknowledged[i].Add(1)
				<-rate
			}
		})
	}
	c.exits(1, "--rights backup", "backup refused --dir old/client")
	c.tagma("client add --out archiver --rights backup")
	c.tagma("node add --address " + testport.Address(t))
	c.start("old/node-4")
	testcluster.Until(c, "the first move", func() bool { return current().Head.Moves > 0 })
	var before [len(acknowledged)]int64
	for i := range before {
		before[i] = acknowledged[i].Load()
	}
	var last node.BackupProgress
	moves, waited := map[uint64]bool{}, false
	saved, err := node.BackupCluster(t.Context(), client.Options{Dir: c.path("archiver"), Timeout: patience}, c.path("monday"), func(p node.BackupProgress) {
		if p.Copied != last.Copied {
			moves[current().Head.Moves] = true
		}
		last, waited = p, waited || p.Moves > 0
	})
	c.check(err)
	t.Logf("%+v; waited for a move: %t", last, waited)
	if last.Copied != len(saved.Groups) || last.Bytes == 0 || len(moves) != 1 || current().Head.HoldUntil != 0 {
		t.Fatalf("progress %+v, move counts %v, hold until %d", last, moves, current().Head.HoldUntil)
	}
	stop.Store(true)
	writers.Wait()
	c.stop("old/node-*")
	c.exits(1, "tagma backup BACKUP-DIR", "backup old/node-0 part")
	c.exits(1, "no new cluster is needed", "recover quorum --from old/node-0 --from old/node-1 --from old/node-2 --from old/node-3 --from old/node-4")

	c.tagma("restore monday --spare-keys --dir new --operator old/operator --bump-revision 0")
	c.start("new/node-*")
	x, current = c.client("new"), c.follow("new")
	for i := range before {
		c.check(c.increment(x, strconv.Itoa(i)))
		c.requireCounter(x, strconv.Itoa(i), before[i]+1, acknowledged[i].Load()+1)
	}
	for _, g := range saved.Groups {
		if base := current().Group(g.Group).Origin.Base; base.Root != g.State.Root {
			t.Errorf("group %d starts from %+v, want %+v", g.Group, base, g.State)
		}
	}
}

// twoGroups lets group 1 lose its quorum with nodes 4 and 5 while group 0 stays whole.
func twoGroups(g *client.Genesis) {
	g.Settings = map[string]string{"rebalance": "off"}
	g.Groups = []files.GenesisGroup{
		{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Ranges{{Hi: directory.Space / 2}}},
		{ID: 1, Nodes: []int{2, 3, 4, 5}, Ranges: directory.Ranges{{Lo: directory.Space / 2, Hi: directory.Space}}},
	}
}

// Keyspaces of twoGroups.
const inFirst, inSecond, alsoInSecond, deleted = "b", "a", "g", "deleted"

func TestVerifyAndRestoreOnOtherNodes(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 6, twoGroups)
	c.tagma("backup sunday")
	old := c.client("old")
	c.write(old, inSecond)
	c.write(old, deleted)
	c.tagma("keyspace delete " + deleted + " --yes")
	c.tagma("snapshot save saved.db --keyspace " + inSecond)
	c.exits(0, "every keyspace", "backup monday")
	lost := map[string]int64{}
	for _, keyspace := range []string{inFirst, inSecond, alsoInSecond, deleted} { // the backup has no row of two of them
		lost[keyspace] = c.write(old, keyspace)
	}
	c.stop("old/node-*")
	if id, err := machineid.Read(c.path("monday")); err != nil || id.Kind != machineid.KeyValue {
		t.Errorf("the backup records the machine %v: %v", id, err)
	}
	raw, err := os.ReadFile(c.path("monday/manifest"))
	c.check(err)
	for reason, edit := range map[string]func(m *directory.Manifest){
		"exactly once":         func(m *directory.Manifest) { *m = (*m)[:1] },
		"other ranges":         func(m *directory.Manifest) { *m = (*m)[:1]; (*m)[0].Ranges = directory.Everything() },
		"no valid certificate": func(m *directory.Manifest) { (*m)[1].Certificate.Record[0] ^= 1 },
		"damaged": func(*directory.Manifest) {
			c.check(errors.Join(os.RemoveAll(c.path("bad/groups")), os.Rename(c.path("sunday/groups"), c.path("bad/groups"))))
		},
	} {
		var m directory.Manifest
		c.check(errors.Join(codec.Decode(raw, &m), os.RemoveAll(c.path("bad")), os.CopyFS(c.path("bad"), os.DirFS(c.path("monday")))))
		edit(&m)
		c.check(os.WriteFile(c.path("bad/manifest"), codec.Encode(&m), 0o644))
		c.exits(4, reason, "verify bad")
	}
	line := "restore monday --spare-keys --dir new --operator old/operator"
	for range 3 {
		line += " --node " + testport.Address(t)
	}
	c.exits(1, "only 3 nodes", line)
	c.tagma(line + " --node " + testport.Address(t))
	c.start("new/node-*")
	c.tagma("keyspace move " + inSecond + " 0 --wait --dir new")
	x := c.client("new")
	c.requireCounter(x, inSecond, 1, 1)
	if listed := c.exits(0, "", "keyspace ls --dir new"); strings.Contains(listed, deleted) {
		t.Errorf("a deleted keyspace is back: %s", listed)
	}
	history := c.exits(0, "", "events --dir new --kind command,recovery,move --since 1h")
	if !regexp.MustCompile(`(?s)Delete keyspace "deleted".*founded again.*Move keyspace.*Move 1 finished`).MatchString(history) {
		t.Errorf("the history does not go on across the restore:\n%s", history)
	}
	for keyspace, revision := range lost {
		c.requireGap(x, keyspace, revision)
	}
	c.requireHistory(x, inSecond)

	c.tagma("restore saved.db --dir new --keyspace copy")
	c.requireGap(x, "copy", lost[inSecond])
	c.requireHistory(x, "copy")
	c.tagma("restore saved.db --dir new --keyspace exact --bump-revision 100 --mark-compacted")
	c.exits(1, "compacted", "get counter --rev 2 --dir new --keyspace exact")
	if revision := c.write(x, "exact"); revision != 103 {
		t.Errorf("revision 2 and a bump of 100 are followed by %d", revision)
	}
}
