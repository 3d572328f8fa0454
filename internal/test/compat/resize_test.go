package compat

import (
	"errors"
	"fmt"
	"strconv"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// operated is a cluster of this build under the commands of its operator.
type operated struct {
	*testcluster.Processes
	t     *testing.T
	tagma string
	conn  *admin.Conn
}

func operate(t *testing.T, c *testcluster.Processes) *operated {
	return &operated{c, t, testcluster.Tagma(t), testcluster.Admin(t, client.Options{Dir: c.Dir})}
}

func (c *operated) run(args ...string) string {
	c.t.Helper()
	return output(c.t, "", c.tagma, append(args, "--dir", c.Dir, "--timeout", "1m")...)
}

// add registers and starts the nodes from first to last. The health check is skipped,
// because a test's own faults would fail it.
func (c *operated) add(first, last int) {
	c.t.Helper()
	c.run(append([]string{"node", "add", "--force"}, testcluster.AddressFlags(c.t, "--address", last-first+1)...)...)
	for id := first; id <= last; id++ {
		c.Start(id, c.tagma)
	}
}

func (c *operated) await(what string, holds func(*directory.Snapshot) bool) (s *directory.Snapshot) {
	c.t.Helper()
	testcluster.Await(c.t, func() (err error) {
		if s, err = c.conn.Directory(c.t.Context()); err == nil && !holds(s) {
			err = fmt.Errorf("timed out waiting for %s", what)
			for _, g := range s.LiveGroups() {
				err = errors.Join(err, fmt.Errorf("group %d on %v, wanted on %v: %+v, %+v", g.ID, g.Seats.Nodes, g.Want, g.Orders, g.Status))
			}
		}
		return err
	})
	return s
}

// resize changes the size of the only group, and calls step in each epoch that it sees.
func (c *operated) resize(size int, step func(seats []int), flags ...string) {
	c.t.Helper()
	c.run(append([]string{"group", "resize", strconv.Itoa(size), "--force"}, flags...)...)
	epoch := uint64(0)
	c.await(fmt.Sprint(size, " replicas"), func(s *directory.Snapshot) bool {
		seats := s.Groups[0].Seats
		if seats.Members.Epoch != epoch {
			epoch = seats.Members.Epoch
			step(seats.Nodes)
		}
		return len(seats.Nodes) == size && planner.Settled(s)
	})
}

func TestResizeWithALiar(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := migrated(t, Demo)
	c.Stop(2)
	c.Start(2, c.tagma, "--byzantine", "lie")
	load := startCounters(t, c.Dir, 2, 3)
	c.add(4, 6)
	c.resize(7, func([]int) {})
	load.progress("growing to 7")
	c.Kill(0)
	load.progress("a liar and a crash at 7")
	c.Start(0, c.tagma)
	c.resize(4, func([]int) {}, "--remove", "0,1,3")
	load.progress("shrinking to the liar and three new nodes")
	load.verify()
	checkContents(t, c.Dir)
}

func TestResizeWithKills(t *testing.T) {
	testenv.LongTier(t)
	t.Parallel()
	c := migrated(t, Killed)
	load := startCounters(t, c.Dir, 2, 3)
	restart := func(id int) { c.Kill(id); c.Start(id, c.tagma) }
	c.add(4, 6)
	c.resize(7, func(seats []int) { restart(min(len(seats), 6)); restart(len(seats) % 4) }) // a newcomer and a founder
	load.progress("growing to 7")
	c.Kill(0, 1)
	load.progress("two crashes at 7")
	c.Start(0, c.tagma)
	c.Start(1, c.tagma)
	c.resize(4, func(seats []int) { restart(seats[len(seats)%3]) })
	load.progress("shrinking to 4")
	load.verify()
	checkContents(t, c.Dir)
}
