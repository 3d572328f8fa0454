package directory_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

var firstPositions = directory.Ranges{{Hi: 8}}

func (f *fixture) plans(actions ...directory.Action) {
	f.t.Helper()
	f.must(f.Apply(actions))
}

func (f *fixture) reaches(group, move uint64, p directory.Phase) {
	f.report(group, func(s *directory.Status) { s.Move, s.Phase = move, p })
}

// withThirdGroup adds group 2, which owns nothing.
func withThirdGroup(f *directory.Founding) {
	f.Groups = append(f.Groups, directory.FoundingGroup{ID: 2, Nodes: []int{2, 3, 4, 5}})
}

func TestOutdatedActionsAreSkipped(t *testing.T) {
	move := func(source, target uint64) *directory.StartMove {
		return &directory.StartMove{Source: source, Target: target, Ranges: firstPositions}
	}
	nothing, moving := func(*fixture) {}, func(f *fixture) { f.plans(move(0, 1)) }
	run := func(c directory.Command) func(*fixture) { return func(f *fixture) { f.must(f.Run(c)) } }
	owning := func(first, second directory.Ranges) func(*fixture) {
		return func(f *fixture) {
			f.foundWith(func(x *directory.Founding) {
				x.Groups[0].Ranges, x.Groups[1].Ranges, x.Groups[2].Ranges = first, second, directory.Everything().Without(first.Union(second))
			})
		}
	}
	tooMany, _ := comb(directory.MaxMoveRanges + 1)
	most, _ := comb(directory.MaxRanges)
	last := directory.Ranges{{Lo: directory.Space - 1, Hi: directory.Space}}
	for _, x := range []struct {
		reason  string
		prepare func(*fixture)
		action  directory.Action
	}{
		{"cannot have 3", nothing, &directory.SetMembers{Nodes: []int{0, 1, 2}}},
		{"cannot have 0", nothing, &directory.CreateGroup{}},
		{"node 9 cannot", nothing, &directory.SetMembers{Nodes: []int{0, 1, 2, 9}}},
		{"node 2 cannot", nothing, &directory.SetMembers{Nodes: []int{0, 1, 2, 2}}},
		{"node 5 cannot", run(&directory.SetNodeState{Nodes: []int{5}, State: directory.Draining}), &directory.SetMembers{Nodes: []int{0, 1, 2, 5}}},
		{"node 6 cannot", run(&directory.AddNodes{Nodes: []directory.Identity{identity(6)}}), &directory.SetMembers{Nodes: []int{0, 1, 2, 6}}},
		{"node 5 cannot", func(f *fixture) {
			f.foundWith(func(x *directory.Founding) {
				for id := range uint64(directory.MaxSeats - 1) {
					x.Groups = append(x.Groups, directory.FoundingGroup{ID: 3 + id, Nodes: []int{5}})
				}
			})
		}, &directory.SetMembers{Nodes: []int{0, 1, 2, 5}}},
		{"condemned", run(&directory.Condemn{Group: 1}), &directory.SetMembers{Group: 1, Nodes: []int{1, 2, 3, 5}}},
		{"no group 9", nothing, move(9, 1)},
		{"already owns", nothing, move(0, 0)},
		{"ranges that group 1 owns", nothing, move(1, 0)},
		{"ranges that group 0 owns", nothing, &directory.StartMove{Target: 1}},
		{"ranges that group 0 owns", nothing, &directory.StartMove{Target: 1, Ranges: tooMany}},
		{"separate ranges", owning(most, nil), &directory.StartMove{Target: 1, Ranges: directory.Ranges{{Lo: 1, Hi: 2}}}},
		{"separate ranges", owning(last, most), &directory.StartMove{Target: 1, Ranges: last}},
		{"busy", moving, move(0, 2)},
		{"busy", func(f *fixture) { owning(last, firstPositions)(f); f.plans(move(1, 2)) }, &directory.StartMove{Target: 2, Ranges: last}},
		{"busy", run(&directory.RunTask{Keyspace: []byte("a")}), move(0, 1)},
		{"busy", func(f *fixture) { f.plans(&directory.CreateGroup{Nodes: []int{0, 1, 2, 3}}) }, move(0, 3)},
		{"backup", func(f *fixture) { f.Hold(1) }, move(0, 1)},
		{"not copying", nothing, &directory.CancelMove{}},
		{"not copying", moving, &directory.CancelMove{Number: 2}},
		{"not copying", func(f *fixture) { moving(f); f.reaches(1, 1, directory.Open) }, &directory.CancelMove{Number: 1}},
		{"in use", owning(nil, nil), &directory.RetireGroup{}},
		{"in use", owning(nil, nil), &directory.RetireGroup{Group: 2}},
		{"in use", moving, &directory.RetireGroup{Group: 1}},
		{"cannot be merged", nothing, &directory.MergeGroup{}},
	} {
		f := newFixture(t).foundWith(withThirdGroup)
		x.prepare(f)
		f.publish()
		err := f.Apply(directory.Plan{x.action})
		if rows := f.publish().Rows; err == nil || !strings.Contains(err.Error(), x.reason) || len(rows) != 1 {
			t.Errorf("%T: error %v and %d changed rows, want %q and only the head", x.action, err, len(rows), x.reason)
		}
	}
}

func TestTaskWaitsForTheGroup(t *testing.T) {
	f, task := newFixture(t), &directory.RunTask{Kind: directory.ResetAccess, Keyspace: []byte("a")}
	f.must(f.Run(task))
	f.refuses("busy", func() error { return f.Run(task) })
	if g := (directory.Group{Successor: 2, Status: directory.Status{Number: 1}}); !g.Busy() {
		t.Error("a condemned group can be given a task")
	}
}

func TestTaskAndCancellationRespectTheMove(t *testing.T) {
	f, abort := movingFixture(t)
	stage := func() directory.Stage { return f.Group(0).Orders.Move.Stage }
	if f.must(f.Run(deleting("other"))); stage() != directory.Copying {
		t.Errorf("a task for another keyspace has made the move %s", stage())
	}
	f.reaches(0, 1, directory.Aborted)
	f.must(f.Run(abort))
	if f.must(f.Run(deleting("moving"))); stage() != directory.Cancelled {
		t.Errorf("I15: a cancelled move is %s again", stage())
	}
}

func TestTaskWaitsForARecoveredGroup(t *testing.T) {
	f, _ := movingFixture(t)
	f.reaches(1, 1, directory.Open)
	refound := f.condemnGroupOne()
	if f.must(f.Run(deleting("moving"))); f.Group(1).Orders.Task.Number != 0 {
		t.Error("a condemned group was given a task")
	}
	f.must(f.Run(refound))
	f.must(f.Run(deleting("moving")))
	if f.publish(); !f.source.Queued([]byte("moving")) || f.Group(refound.Successor).Orders.Task.Number != 0 {
		t.Error("a group that does not work was given a task")
	}
}

func TestUpgradeWaitsForEveryKeyWithASeat(t *testing.T) {
	f := newFixture(t)
	f.must(f.Run(&directory.AddNodes{Nodes: []directory.Identity{identity(6)}}))
	f.plans(&directory.SetMembers{Group: 1, Nodes: []int{1, 2, 5, 6}})
	f.must(f.Run(&directory.ReplaceNode{ID: 0, With: identity(7)}))
	f.must(f.Run(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.V3}}))
	for id := range 6 {
		f.SetSupport(f.Node(id))
	}
	if f.publish(); !slices.Equal(f.source.UpgradeBlockers(), []int{0, 6}) {
		t.Errorf("the upgrade waits for nodes %v, not for the replaced key and the second newcomer", f.source.UpgradeBlockers())
	}
}

func TestRecoveryResumesAnUpgradeThatWasUnderWay(t *testing.T) {
	for _, state := range []int{protocol.V2, protocol.V3} {
		f := newFixture(t)
		f.InheritUpgrade(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.V3}}, state, 0)
		if f.publish(); f.source.Protocol() != state || f.source.Upgrading() != (state == protocol.V2) {
			t.Errorf("a state of version %d gives a directory of version %d; upgrading: %t", state, f.source.Protocol(), f.source.Upgrading())
		}
	}
}

func TestRecoveryDuringASecondUpgradeKeepsTheFirst(t *testing.T) {
	f := newFixture(t)
	f.InheritUpgrade(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.V4}}, protocol.V3, 1<<20)
	if f.publish(); f.source.Protocol() != protocol.V3 || !f.source.Upgrading() || f.Policy().CopyRate != 1<<20 {
		t.Errorf("I14: the directory has version %d and a copy rate of %d; upgrading: %t", f.source.Protocol(), f.Policy().CopyRate, f.source.Upgrading())
	}
}

func TestSupportOfAnEarlierUpgradeDoesNotCount(t *testing.T) {
	f := newFixture(t)
	f.must(f.Run(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.V3}}))
	f.SetSupport(f.Node(0))
	f.Activate()
	f.must(f.Run(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.V4}}))
	if f.Supports(f.Node(0)) {
		t.Error("a node that supports version 3 counts as supporting version 4")
	}
}

func TestReportsCountOnlyForTheirOrders(t *testing.T) {
	f := newFixture(t)
	f.plans(&directory.SetMembers{Group: 1, Nodes: []int{1, 2, 3, 5}}, &directory.StartMove{Target: 1, Ranges: firstPositions})
	f.Report(1, directory.Status{Number: 1, Step: 1, Epoch: 1, Move: 1, Phase: directory.Open}) // a number that is on record
	f.Report(9, directory.Status{Number: 9})
	f.reaches(1, 0, directory.Open)
	if g := f.Group(1); !g.Orders.Step.Pending() || g.Orders.Step.Number != 1 || g.Ranges != nil {
		t.Errorf("I13: after an old report, the group has step %+v and ranges %v", g.Orders.Step, g.Ranges)
	}
	f.reaches(1, 1, directory.Aborted)
	if stage := f.Group(0).Orders.Move.Stage; stage != directory.Cancelling {
		t.Errorf("I15: the move is %s before its source has answered", stage)
	}
	f.reaches(0, 1, directory.Aborted)
	f.reaches(1, 1, directory.Clean)
	if f.Group(0).Orders.Move.Number == 0 {
		t.Error("I15: the move ended before its source was clean")
	}
	f.must(f.Run(&directory.Condemn{Group: 1}))
	f.publish()
	f.reaches(1, 1, directory.Open)
	f.SetHealth(4, directory.Down)
	if f.publish(); f.Group(1).Status.Phase != directory.Clean || f.Group(1).Orders.Step.Urgent {
		t.Errorf("a condemned group's entry has changed: %+v", f.Group(1))
	}
}

// condemnGroupOne returns the command that replaces group 1, with the fences of three members.
func (f *fixture) condemnGroupOne() *directory.Refound { return f.condemn(1) }

// condemn needs a group that has the nodes 1 to 3.
func (f *fixture) condemn(group uint64) *directory.Refound {
	f.must(f.Run(&directory.Condemn{Group: group}))
	g := f.Group(group)
	x := &directory.Refound{Group: group, Successor: g.Successor, Nodes: []int{0, 1, 2, 3}, Base: message.Checkpoint{Seq: 1}, Ranges: g.Ranges}
	for id := 1; id <= 3; id++ {
		x.Fences = append(x.Fences, directory.Signature{Key: key(id), Bytes: signer(id).Sign(directory.FenceStatement(group, g.Successor, g.Origin))})
	}
	return x
}

func TestRefoundNeedsAFencedGroupAndItsRanges(t *testing.T) {
	for _, x := range []struct {
		reason string
		edit   func(*directory.Refound)
	}{
		{"could still form", func(x *directory.Refound) { x.Fences = x.Fences[1:] }},
		{"could still form", func(x *directory.Refound) { x.Fences[0].Bytes = x.Fences[1].Bytes }},
		{"not condemned", func(x *directory.Refound) { x.Successor++ }},
		{"not condemned", func(x *directory.Refound) { x.Group, x.Successor = 0, 0 }},
		{"node 9", func(x *directory.Refound) { x.Nodes[0] = 9 }},
		{"does not serve exactly", func(x *directory.Refound) { x.Ranges = firstPositions }},
		{"does not serve exactly", func(x *directory.Refound) { x.Base.Seq = 0 }},
	} {
		f := newFixture(t)
		c := f.condemnGroupOne()
		x.edit(c)
		f.refuses(x.reason, func() error { return f.Run(c) })
	}
	f := newFixture(t)
	f.refuses("group 0 keeps", func() error { return f.Run(&directory.Condemn{}) })
	f.plans(&directory.SetMembers{Group: 1, Nodes: []int{5, 2, 3, 4}})
	if f.condemnGroupOne().CheckFenced(f.Group(1), auth.Ed25519{}) == nil {
		t.Error("I12: the next configuration could still form a quorum")
	}
}

func TestRefoundWaitsForThePartnerOfAMove(t *testing.T) {
	for name, x := range map[string]struct {
		source, reported uint64
		phase            directory.Phase
		ok               bool
	}{
		"a sealed source":              {0, 1, directory.Sealed, true},
		"a source that has not sealed": {0, 1, directory.Sending, false},
		"the seal of an earlier move":  {0, 0, directory.Sealed, false},
		"a target that claims a seal":  {1, 1, directory.Sealed, false},
	} {
		f := newFixture(t).foundWith(func(g *directory.Founding) {
			g.Groups[x.source].Ranges, g.Groups[1-x.source].Ranges = directory.Everything(), nil
		})
		f.plans(&directory.StartMove{Source: x.source, Target: 1 - x.source, Ranges: firstPositions})
		f.reaches(0, x.reported, x.phase)
		if err := f.Run(f.condemnGroupOne()); (err == nil) != x.ok || x.ok && !slices.Equal(f.Group(0).Ranges, directory.Everything()) {
			t.Errorf("I12: %s: %v", name, err)
		}
	}
}

func TestSealedSourceLearnsThatItsTargetLostWrites(t *testing.T) {
	for _, c := range []struct {
		version     int
		lossy, told bool
	}{{protocol.Newest, false, false}, {protocol.Newest, true, true}, {protocol.V6, true, false}} {
		f := fixtureOfProtocol(t, c.version)
		f.plans(&directory.StartMove{Target: 1, Ranges: firstPositions})
		f.reaches(0, 1, directory.Sealed)
		x := f.condemnGroupOne()
		x.Lossy = c.lossy
		f.must(f.Run(x))
		if m := f.Group(0).Orders.Move; m.Stage != directory.Cancelled || m.SourceLost != c.told {
			t.Errorf("%+v: the source's move is %+v", c, m)
		}
	}
}

func TestTargetKeepsItsLossUntilItsSourceIsRebuilt(t *testing.T) {
	for _, c := range []struct {
		version    int
		sourceLost bool
		want       uint64
	}{{protocol.Newest, true, 1}, {protocol.Newest, false, 0}, {protocol.V6, true, 0}} {
		f := newFixture(t).foundWith(func(g *directory.Founding) {
			withThirdGroup(g)
			g.Policy, g.Groups[0].Ranges, g.Groups[2].Ranges = directory.FirstPolicy(c.version), nil, directory.Everything()
		})
		f.plans(&directory.StartMove{Source: 2, Target: 1, Ranges: firstPositions})
		f.reaches(2, 1, directory.Sealed)
		if c.sourceLost {
			f.must(f.Run(&directory.Condemn{Group: 2}))
		}
		first := f.condemnGroupOne()
		first.Lossy = true
		f.must(f.Run(first))
		second := f.condemn(first.Successor)
		f.must(f.Run(second))
		if got := f.Group(second.Successor).LostFrom; got != c.want {
			t.Errorf("%+v: the target's second successor has lost the writes of group %d", c, got)
		}
	}
}
