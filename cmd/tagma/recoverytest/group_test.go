//go:build unix

package recoverytest

import (
	"errors"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/lab/locals3"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

func TestRecoverGroup(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 6, twoGroups)
	x, current := c.client("old"), c.follow("old")
	c.stop("old/node-5") // so that both survivors take part in every write
	c.check(errors.Join(c.increment(x, inFirst), c.increment(x, inSecond), c.increment(x, alsoInSecond)))
	c.logIn(x)
	c.tagma("receipt anchor sunday.json")
	c.takeEachKindOfBackup()
	c.check(c.increment(x, inSecond))
	c.exits(1, "group 0 keeps the directory", "recover condemn 0")
	c.exits(1, "recover condemn 1", "recover group 1 --from old/node-2")
	watched := make(chan error, 8) // nil for each revision
	go func() {
		for _, err := range x.Keyspace(inSecond).Watch(t.Context(), kv.Interval{Key: counterKey}, client.WatchOptions{From: 1}) {
			watched <- err
		}
	}()
	next := func() error {
		testcluster.Until(c, "the watch", func() bool { return len(watched) > 0 })
		return <-watched
	}
	c.check(errors.Join(next(), next()))
	c.stop("old/node-4")
	c.tagma("keyspace move " + alsoInSecond + " 0") // stays listed

	c.tagma("recover condemn 1")
	c.requireFences()
	c.check(os.CopyFS(c.path("copy"), os.DirFS(c.path("old/node-3/groups/1"))))
	c.check(c.increment(x, inFirst))
	c.exits(1, "could still form a quorum", "recover group 1 --from old/node-2 --from copy")
	c.exits(1, "--accept-loss", "recover group 1 --from old/node-2 --destroyed 4,5")
	c.exits(1, "check the path", "recover group 1 --from mistyped --from copy --destroyed 4,5")
	c.exits(1, "each survivor once", "recover group 1 --from old/node-3 --from copy --destroyed 4,5")
	const first = "recover group 1 --from old/node-2 --from copy --destroyed 4,5 "
	c.exits(1, "node 4 is declared destroyed", first+"--members 2,3,4,5")
	c.exits(1, "only 3 nodes are active and not destroyed", first+"--destroyed 0")
	c.recoverAtSecondTry(first)
	testcluster.Until(c, "space", func() bool { return c.increment(x, unsaved) == nil })
	lost := c.write(x, inSecond)
	if left := c.glob("old/node-2/.tagma-work-*/work"); lost != 4 || len(left) > 0 {
		t.Errorf("a recovery without loss continues with revision %d, and leaves %v", lost, left)
	}
	c.requireCounter(x, inSecond, 3, 3)
	c.check(next())
	testcluster.Until(c, "the move to end, and the old replicas to go", func() bool {
		return !current().Group(0).Busy() && len(c.glob("old/node-[23]/groups/1")) == 0
	})
	c.tagma("keyspace move " + alsoInSecond + " 0 --wait")
	c.check(c.increment(x, alsoInSecond))
	c.tagma("keyspace move " + inFirst + " 2 --wait")

	c.requireLogin(x, nil)
	c.recoverFromBackup()
	fresh := c.client("old")
	c.requireLogin(fresh, kv.CodeNotLoggedIn)
	c.requireCounter(fresh, inFirst, 1, 1)
	c.requireCounter(fresh, inSecond, 1, 1)
	c.requireCounter(fresh, alsoInSecond, 2, 2)
	if err := next(); !errors.Is(err, client.ErrRolledBack) {
		t.Errorf("after a loss, the watch gives %v", err)
	}
	c.requireCounter(x, inSecond, 1, 1)
	c.requireGap(fresh, inSecond, lost)
	c.requireHistory(fresh, inSecond)
	testcluster.Until(c, "the new group to report", func() bool { return !current().Owner([]byte(unsaved)).Busy() })
	c.tagma("keyspace move " + unsaved + " 0 --wait") // to a group that has lost nothing
	c.requireGap(fresh, unsaved, 2)
}

func (c *cluster) takeEachKindOfBackup() {
	c.tagma("backup monday")
	o := c.withBucket(locals3.Memory())
	c.tagma("backup archive" + o.encrypt)
	c.tagma(o.addBackup())
}

// requireFences checks that both survivors of group 1 write a fence, and again if it gets lost.
func (c *cluster) requireFences() {
	testcluster.Until(c, "the fences", func() bool { return len(c.glob("old/node-*/groups/1/fence")) == 2 })
	c.stop("old/node-3")
	c.check(os.Remove(c.path("old/node-3/groups/1/fence")))
	c.start("old/node-3")
	testcluster.Until(c, "the fence after a restart", func() bool { return len(c.glob("old/node-*/groups/1/fence")) == 2 })
}

// recoverAtSecondTry kills a recovery and repeats it, while the nodes' disks are nearly full.
func (c *cluster) recoverAtSecondTry(line string) {
	c.disk.full.Store(true)
	defer c.disk.full.Store(false)
	c.kill("old/node-2/.tagma-work-*/work/rows", line+"--propose killed.txt")
	c.tagma(line + "--wait")
}

// recoverFromBackup replaces group 2. Its survivors have no data, so its ranges come from
// both groups of the older backup.
func (c *cluster) recoverFromBackup() {
	c.tagma("recover condemn 2 --force")
	testcluster.Until(c, "the fences", func() bool { return len(c.glob("old/node-*/groups/2/fence")) == 4 })
	again := "recover group 2 --members 0,1,2,3 --accept-loss" + c.bareFences("old/node-*/groups/2/fence") + " --seed "
	c.exits(1, "--accept-empty", again+"old/node-1")
	for name, location := range map[string]string{"series": seriesURL, "single": "archive"} {
		line := again + name + " --propose " + name + ".txt --backup " + location
		c.exits(1, "is encrypted", line)
		c.exits(0, "LOST", line+identity)
	}
	again += "late --backup monday --bump-to 5000000"
	c.tagma("receipt anchor tuesday.json")
	c.exits(1, "before the trust anchor", again+" --anchor tuesday.json")
	if told := c.exits(0, "LOST", again+" --propose refound.txt --anchor sunday.json"); !strings.Contains(told, "deleted users") {
		c.Errorf("the operator is not told of returning users:\n%s", told)
	}
	c.exits(0, "copy late/seeds into", again)
	if seeds := c.glob("late/seeds/*"); len(seeds) != 1 {
		c.Errorf("the same inputs give the states %v", seeds)
	}
	c.stop("old/node-1")
	c.check(os.Rename(c.path("late/seeds"), c.path("old/node-1/seeds")))
	c.start("old/node-1")
}

// unsaved is a keyspace in the second of twoGroups that the backup lacks.
const unsaved = "unsaved"

// bareFences copies fences without their logs and stores, and returns their --from flags.
func (c *cluster) bareFences(pattern string) (flags string) {
	for i, path := range c.glob(pattern) {
		raw, err := os.ReadFile(path)
		c.check(err)
		var x multihost.Export
		c.check(codec.Decode(raw, &x))
		dir := "fence-" + strconv.Itoa(i)
		c.check(errors.Join(os.Mkdir(c.path(dir), 0o700), os.WriteFile(c.path(dir+"/fence"), codec.Encode(&multihost.Export{Fence: x.Fence}), 0o600)))
		flags += " --from " + dir
	}
	return flags
}
