//go:build unix

package recoverytest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/governance"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// nodeDisk is the real disk, which the nodes of one test can be told is nearly full.
type nodeDisk struct {
	storage.FS
	full atomic.Bool
}

func (d *nodeDisk) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	if d.full.Load() {
		return vfs.DiskUsage{AvailBytes: 100 << 20, TotalBytes: 1000 << 20}, nil
	}
	return d.FS.GetDiskUsage(path)
}

// fillDisks returns once the group of a keyspace refuses writes for lack of space.
func (c *cluster) fillDisks(x *client.Client, keyspace string) {
	c.check(c.increment(x, keyspace)) // without a session, there is no refusal before the timeout
	c.disk.full.Store(true)
	testcluster.Until(c, "a refusal", func() bool { return c.increment(x, keyspace) != nil })
}

// failsToWrite runs a command line that cannot make any file longer than 32 KiB, as on a full disk.
func (c *cluster) failsToWrite(line string) {
	c.Helper()
	r := testcluster.NewCLI(c, "bash", environment...).In(c.path("")).Run("-c", `ulimit -f 32 && exec "$0" `+line, testcluster.Tagma(c))
	if r.Check(1, "free some space") != nil || strings.Contains(r.Text(), "another backup") {
		c.Error(r)
	}
}

// kill runs a command line, and kills it as soon as a path that matches appears.
func (c *cluster) kill(pattern, line string) {
	c.Helper()
	p := c.cli.Start(strings.Fields(line)...)
	for poll := time.Tick(time.Millisecond); !p.Exited() && len(c.glob(pattern)) == 0; { // a step may be too brief for Await
		<-poll
	}
	c.Logf("tagma %s, at %s: %v", line, pattern, p.Stop(os.Kill))
}

// finish repeats a command line unless its directory was created, and requires that nothing else is left.
func (c *cluster) finish(dir, line string) {
	c.Helper()
	if len(c.glob(dir)) > 0 {
		return
	}
	c.tagma(line)
	if left := c.glob(".tagma-work-*/work"); len(left) > 0 {
		c.Errorf("after tagma %s, %v is left", line, left)
	}
}

// TestBackupAndRestoreUnderAdversity has a group that owns nothing lose its quorum in a move.
// The only keyspace with data is at its quota, and the disks are full.
func TestBackupAndRestoreUnderAdversity(t *testing.T) {
	testenv.LongTier(t)
	c := newCluster(t, 6, func(g *client.Genesis) {
		twoGroups(g)
		g.Groups[0].Ranges, g.Groups[1].Ranges, g.Settings["keyspace-quota"] = directory.Everything(), nil, "64KiB"
		g.Settings["probe-interval"] = "1h" // or group 1 could be retired before its move
	})
	x, current := c.client("old"), c.follow("old")
	c.tagma("client add --out archiver --rights backup")
	c.check(c.increment(x, "shop"))
	noise := make([]byte, 100<<10)
	_, _ = rand.Read(noise) // never fails
	for i := range 2 {
		_, _, err := x.Keyspace("shop").Put(t.Context(), kv.Put{Key: []byte{byte(i)}, Value: noise[i*50<<10:][:50<<10]})
		c.check(err)
	}
	if c.increment(x, "shop") == nil {
		t.Fatal("the keyspace is not at its quota")
	}
	c.stop("old/node-[45]")
	c.requireNotServing(1)
	conn := testcluster.Admin(t, client.Options{Dir: c.path("old"), Timeout: patience})
	c.nodes.Submit(conn, &directory.MoveKeyspace{Keyspace: []byte("shop"), Target: 1})
	c.nodes.Submit(conn, &directory.Configure{Name: "probe-interval", Value: "1s"})
	conn.Close()
	c.fillDisks(x, "other")

	c.cancelBackups(current)
	c.failsToWrite("backup monday")
	for i, step := range []string{"work", "work/rows", "work/manifest"} {
		line := fmt.Sprintf("backup try-%d --dir %s", i, []string{"old", "archiver"}[i%2])
		c.kill(".tagma-work-*/"+step, line)
		c.finish(fmt.Sprint("try-", i), line)
		c.tagma(fmt.Sprint("verify try-", i))
	}
	if s := current(); s.Head.HoldUntil != 0 || s.Group(0).Orders.Move.Number == 0 || len(c.glob("monday")) > 0 {
		t.Fatalf("hold until %d, move %+v, the failed backup exists: %v", s.Head.HoldUntil, s.Group(0).Orders.Move, c.glob("monday"))
	}
	c.stop("old/node-*")
	c.disk.full.Store(false)
	c.failsToWrite("verify try-2")
	c.interruptRestores("restore try-2 --spare-keys --dir new ")
	c.start("new/node-*")
	c.requireCounter(c.client("new"), "shop", 1, 1)
}

// requireNotServing requires that `recover group --wait` would go on waiting for a group
// that has reported to the directory and has no quorum.
func (c *cluster) requireNotServing(group uint64) {
	conn := testcluster.Admin(c, client.Options{Dir: c.path("old"), Timeout: time.Second})
	defer conn.Close()
	ctx, cancel := context.WithTimeout(c.Context(), patience)
	defer cancel()
	var remains string
	err := governance.Wait(ctx, conn, &directory.Refound{Successor: group}, func(_ *directory.Snapshot, remaining string) { remains = remaining; cancel() })
	if err == nil || !strings.Contains(remains, "no quorum") {
		c.Errorf("the wait ends with %v, after %q", err, remains)
	}
}

// cancelBackups interrupts one while it waits, copies and verifies.
func (c *cluster) cancelBackups(current func() *directory.Snapshot) {
	for _, reached := range []func(node.BackupProgress) bool{
		func(node.BackupProgress) bool { return true },
		func(p node.BackupProgress) bool { return p.Groups > 0 },
		func(p node.BackupProgress) bool { return p.Copied > 0 },
	} {
		ctx, cancel := context.WithCancel(c.Context())
		_, err := node.BackupCluster(ctx, client.Options{Dir: c.path("archiver"), Timeout: patience}, c.path("cancelled"), func(p node.BackupProgress) {
			if reached(p) {
				cancel()
			}
		})
		if cancel(); err == nil {
			c.tagma("verify cancelled")
		} else if left := append(c.glob("cancelled"), c.glob(".tagma-work-*")...); len(left) > 0 {
			c.Errorf("after %v, %v is left", err, left)
		} else if !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "no backup was written") {
			c.Errorf("a cancelled backup ends with %v", err)
		}
		if c.check(os.RemoveAll(c.path("cancelled"))); current().Head.HoldUntil != 0 {
			c.Errorf("after %v, moves are held off", err)
		}
	}
}

func (c *cluster) interruptRestores(restore string) {
	alone := restore + "--operator old/operator"
	c.failsToWrite(alone)
	for _, step := range []string{"work/rows", "work/node-1/FORMAT"} {
		c.kill(".tagma-work-*/"+step, alone)
		c.finish("new", alone)
		c.check(os.RemoveAll(c.path("new")))
	}
	c.tagma(restore + "--propose restore.txt")
	c.check(os.RemoveAll(c.path("new"))) // as if it was killed between the file and the keys
	c.tagma(restore + "--propose restore.txt")
	c.tagma("proposal sign restore.txt --dir old/operator")
	c.exits(1, "exists", strings.Replace(restore, "new", "other", 1)+"--propose restore.txt")
	c.exits(1, "same --bump flags", restore+"--proposal restore.txt --bump-revision 5")
	for _, step := range []string{"new/node-0/FORMAT", "new/node-1/seeds/.tagma-work-*/work", "new/node-2/rows"} {
		c.kill(step, restore+"--proposal restore.txt")
	}
	c.tagma(restore + "--proposal restore.txt")
	if left := c.glob("new/node-*/seeds/*/work"); len(left) > 0 {
		c.check(errors.New(left[0] + " is left"))
	}
}
