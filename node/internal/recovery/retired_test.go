package recovery_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/recovery"
)

// twoGroups has group 0 on the first four nodes, and group 1 on the given ones.
func twoGroups(second ...int) *client.Genesis {
	g := testcluster.Genesis(slices.Max(second) + 1)
	g.Renewal, g.Settings = true, map[string]string{"rebalance": "off"}
	g.Groups = []files.GenesisGroup{
		{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Ranges{{Hi: directory.Space / 2}}},
		{ID: 1, Nodes: second, Ranges: directory.Ranges{{Lo: directory.Space / 2, Hi: directory.Space}}},
	}
	return g
}

// rotated is a stopped cluster of two groups on four nodes. Nodes 0 to 2 have rotated their keys, so both groups are in epoch 3.
type rotated struct {
	*testcluster.Cluster
	retired []auth.Signer // the first keys of nodes 0 to 2, which are a quorum of epoch 0
	lagging string        // node 2 as it was in epoch 0, but with the newest cluster directory
	old     string        // node 3 as it was in epoch 0
}

func newRotated(t *testing.T) *rotated {
	g := twoGroups(0, 1, 2, 3)
	c := &rotated{Cluster: testcluster.Start(t, g, node.Options{})}
	writeToBoth(t, c.Cluster, 1)
	c.awaitEpoch(t, 0)
	inGroup0 := c.Options
	inGroup0.Keyspace = "b"
	awaitStable(t, testcluster.Connect(t, inGroup0)) // a node can save the directory before it has executed the write
	c.StopAll()
	c.lagging, c.old = copyOf(t, c.NodeDir(2)), copyOf(t, c.NodeDir(3))
	for id := range 4 {
		c.Start(id, node.Options{})
	}
	writeToBoth(t, c.Cluster, 10) // so that epoch 0 ends well after the copies
	for id := range 3 {
		c.retired = append(c.retired, auth.NewSigner(c.Key(fmt.Sprint("node-", id))))
		c.Stop(id)
		check(t, os.RemoveAll(filepath.Join(c.NodeDir(id), datadir.WALDir)))
		check(t, node.Join(t.Context(), node.Options{Dir: c.NodeDir(id)}))
		c.Start(id, node.Options{})
		c.awaitEpoch(t, uint64(id+1))
	}
	c.StopAll()
	newest, err := files.ReadDirectory(c.NodeDir(0), g)
	check(t, err)
	check(t, files.WriteDirectory(c.lagging, newest.Export()))
	return c
}

// writeToBoth has two groups, which own a half of the hash space each, order some slots.
func writeToBoth(t *testing.T, c *testcluster.Cluster, slots int) {
	for _, keyspace := range []string{"b", "a"} { // of groups 0 and 1
		o := c.Options
		o.Keyspace = keyspace
		x := testcluster.Connect(t, o)
		for range slots {
			_, _, err := x.Put(t.Context(), kv.Put{Key: []byte("k"), Value: []byte("honest")})
			check(t, err)
		}
	}
}

// awaitEpoch waits until every node has saved a certified directory that records an epoch for both groups.
func (c *rotated) awaitEpoch(t *testing.T, epoch uint64) {
	testcluster.Until(t, fmt.Sprint("epoch ", epoch), func() bool {
		for id := range 4 {
			d, err := files.ReadDirectory(c.NodeDir(id), c.Genesis)
			check(t, err)
			if d.Version == 0 || slices.ContainsFunc(d.LiveGroups(), func(g *directory.Group) bool { return g.Seats.Members.Epoch != epoch }) {
				return false
			}
		}
		return true
	})
}

func salvaged(t *testing.T, dirs ...string) *node.Salvaged {
	t.Helper()
	s, err := node.Salvage(t.TempDir(), dirs)
	check(t, err)
	return s
}

func requireRefused(t *testing.T, f *forger, other, cause string) {
	if _, err := node.Salvage(t.TempDir(), []string{f.dir.Path, other}); err == nil || !strings.Contains(err.Error(), cause) {
		t.Errorf("got %v, want an error with %q", err, cause)
	}
}

func (c *rotated) requireSoleForgerUnproven(t *testing.T, behind message.Seq) {
	f := newForger(t, copyOf(t, c.lagging), 0, c.retired)
	f.certify(f.stateAfter(behind))
	if s := salvaged(t, f.dir.Path); !slices.Contains(s.Unproven, 0) {
		t.Errorf("the state %+v counts as proven", s.State)
	}
}

// One survivor is node 3, which lies with the retired keys. The other one is correct, and either current or lagging.
func TestRetiredKeysProveNoState(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newRotated(t)
	current := c.NodeDir(0)
	want, lagging := salvaged(t, current, c.old), salvaged(t, c.lagging, c.old)
	if len(want.Unproven) > 0 || len(lagging.Groups) != 2 || lagging.Complete() {
		t.Fatalf("correct survivors give %+v, and lagging ones %+v", want, lagging)
	}
	for group := range uint64(2) {
		newest, behind := want.Groups[group].State.Seq, lagging.Groups[group].State.Seq
		run := func(name string, test func(*testing.T, *forger)) {
			t.Run(fmt.Sprintf("group %d, %s", group, name), func(t *testing.T) { test(t, newForger(t, copyOf(t, c.old), group, c.retired)) })
		}
		requireUnproven := func(t *testing.T, f *forger) {
			if s := salvaged(t, f.dir.Path, c.lagging); !slices.Contains(s.Unproven, group) {
				t.Errorf("the state %+v counts as proven; the correct survivors have reached slot %d", s.Groups[group].State, behind)
			}
		}
		requireIgnored := func(t *testing.T, f *forger) {
			if s := salvaged(t, f.dir.Path, current); !slices.Equal(s.Groups, want.Groups) || len(s.Unproven) > 0 {
				t.Errorf("got the states %+v, of which %v are unproven; want %+v", s.Groups, s.Unproven, want.Groups)
			}
		}
		run("a checkpoint after the end of its epoch", func(t *testing.T, f *forger) {
			f.certify(f.stateAfter(newest))
			requireIgnored(t, f)
		})
		run("a checkpoint within its epoch", func(t *testing.T, f *forger) {
			f.certify(f.stateAfter(behind))
			requireUnproven(t, f)
			f.claimSlotAfter(newest) // so that it is tried first
			requireIgnored(t, f)
		})
		run("a prepared slot", func(t *testing.T, f *forger) {
			f.prepare(behind+1, behind+1)
			requireUnproven(t, f)
		})
		if group == 0 { // no row of a directory can be trusted before this group's chain is
			t.Run("a sole survivor that knows the later epochs", func(t *testing.T) { c.requireSoleForgerUnproven(t, behind) })
			run("a longer chain", func(t *testing.T, f *forger) {
				f.closeEpochs(4, f.stateAfter(newest))
				requireRefused(t, f, current, f.dir.Path+" and "+current+" disagree about the end of epoch 0")
			})
			run("prepared slots after the end of their epoch", func(t *testing.T, f *forger) {
				f.stateAfter(behind) // so that the survivors differ, and only certificates count
				f.prepare(behind+1, newest)
				requireRefused(t, f, c.lagging, "contradict the end of epoch 0")
			})
			continue
		}
		run("a chain that ends before the recorded epoch", func(t *testing.T, f *forger) {
			f.closeEpochs(1, f.stateAfter(newest))
			requireUnproven(t, f)
			requireIgnored(t, f)
		})
		run("a chain that ends before the recorded epoch, and in which one witness is enough", func(t *testing.T, f *forger) {
			f.closeEpoch(f.stateAfter(newest), 3)
			requireUnproven(t, f)
		})
		run("a chain and a directory that hides the later epochs", func(t *testing.T, f *forger) {
			f.closeEpochs(1, f.stateAfter(newest))
			newForger(t, f.dir.Path, 0, c.retired).raiseDirectory()
			requireUnproven(t, f)
			requireIgnored(t, f)
		})
	}
}

// A sole survivor has a certified state, claims to be the only member from there on, and certifies the next slot itself.
func TestUnsignedMembersProveNoSlot(t *testing.T) {
	t.Parallel()
	c := withStableWrite(t)
	c.StopAll()
	liar := c.NodeDir(0)
	certified := salvaged(t, liar).State
	f := newForger(t, liar, 0, []auth.Signer{auth.NewSigner(c.Key("node-0"))})
	check(t, recovery.ForgeLoneEpoch(liar, certified))
	f.epoch.Config = &message.Config{Cluster: f.epoch.Config.Cluster, Epoch: 1}
	f.prepare(certified.Seq+1, certified.Seq+1)
	if s := salvaged(t, liar); s.State.Seq != certified.Seq+1 || len(s.Unproven) != 1 {
		t.Errorf("the state is of slot %d, slot %d is certified, and groups %v are unproven", s.State.Seq, certified.Seq, s.Unproven)
	}
}

func TestRecoverGroupTellsOfAnUnprovenState(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := testcluster.Start(t, twoGroups(2, 3, 4, 5), node.Options{})
	writeToBoth(t, c, 1)
	operator := c.Options
	operator.Key = c.Key("operator")
	c.Submit(testcluster.Admin(t, operator), &directory.Condemn{Group: 1})
	liar, correct := c.NodeDir(2), c.NodeDir(3)
	testcluster.Until(t, "both fences", func() bool {
		return files.Exists(datadir.GroupDir(liar, 1), datadir.FenceFile) && files.Exists(datadir.GroupDir(correct, 1), datadir.FenceFile)
	})
	c.Stop(2)
	newForger(t, liar, 1, nil).stateAfter(100)
	for _, survivors := range [][]string{{liar}, {liar, correct}} {
		told, jumps := false, false
		_, err := node.RecoverGroup(t.Context(), nil, operator, node.GroupRecovery{Group: 1, Survivors: survivors, Destroyed: []int{4, 5},
			Nodes: []int{0, 1, 2, 3}, AcceptLoss: true, AcceptEmpty: true, OnUnproven: func() { told = true },
			OnBump: func(b machine.Bump, warning string) { jumps = b.To != 0 && warning == "" }})
		if len(survivors) == 1 && !jumps {
			t.Error("the revisions of a lossy recovery do not jump")
		}
		if err != nil || told != (len(survivors) == 1) {
			t.Errorf("with %d survivors, the state is reported as unproven: %t, %v", len(survivors), told, err)
		}
	}
}

// bumper is a machine.Bumper that tagma lacks.
type bumper struct{}

func (bumper) Execute(machine.Rows, machine.Call) []byte { return nil }
func (bumper) Bump(machine.Rows, machine.Bump)           {}

// The group is idle, so it has no session or call that would tell its machine.
func TestLossyRecoveryOfAGroupNeedsItsBumper(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := testcluster.Start(t, twoGroups(2, 3, 4, 5), node.Options{Machine: bumper{}})
	operator := c.Options
	operator.Key = c.Key("operator")
	c.Submit(testcluster.Admin(t, operator), &directory.Condemn{Group: 1})
	testcluster.Until(t, "the fence", func() bool { return files.Exists(datadir.GroupDir(c.NodeDir(2), 1), datadir.FenceFile) })
	var jump machine.Bump
	r := node.GroupRecovery{Group: 1, Survivors: []string{c.NodeDir(2)}, Destroyed: []int{4, 5}, Nodes: []int{0, 1, 2, 3},
		AcceptLoss: true, AcceptEmpty: true, OnBump: func(b machine.Bump, _ string) { jump = b }}
	if _, err := node.RecoverGroup(t.Context(), nil, operator, r); !errors.Is(err, node.ErrWrongMachine) || !strings.Contains(err.Error(), "make jump") {
		t.Errorf("without the machine: %v", err)
	}
	if _, err := node.RecoverGroup(t.Context(), bumper{}, operator, r); err != nil || jump.To == 0 {
		t.Errorf("with the machine, the jump is %+v: %v", jump, err)
	}
}
