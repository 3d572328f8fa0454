package directory_test

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// staged is a directory of two groups, in which the restore of a table is approved.
type staged struct {
	*directory.Directory
	t       *testing.T
	command *directory.StageRestore
}

// twoGroups has that many groups with ranges, and any others that it is given.
func twoGroups(others ...directory.FoundingGroup) *directory.Directory {
	half := directory.Ranges{{Hi: directory.Space / 2}}
	f := &directory.Founding{Operators: []directory.Operator{{Key: key(20)}}, Threshold: 1, Policy: directory.FirstPolicy(protocol.Newest),
		Groups: []directory.FoundingGroup{{Nodes: []int{0, 1, 2, 3}, Ranges: half}, {ID: 1, Nodes: []int{4, 5, 6, 7}, Ranges: directory.Everything().Without(half)}}}
	f.Groups = append(f.Groups, others...)
	for id := range 8 {
		f.Nodes = append(f.Nodes, identity(id))
	}
	return directory.Edit(directory.NewCopy(f, nil, nil).Store(), now)
}

// stagedIn takes a restore as far as a phase.
func stagedIn(t *testing.T, phase directory.RestorePhase) staged {
	return stagedOn(t, directory.NoPremise, phase)
}

func stagedOn(t *testing.T, premise directory.RestorePremise, phase directory.RestorePhase, others ...directory.FoundingGroup) staged {
	home := []byte("k/tables/t/")
	d := staged{twoGroups(others...), t, &directory.StageRestore{RestoreKeyspaces: directory.RestoreKeyspaces{Target: home, Source: home, Table: true},
		Keyspaces: []directory.ShardKey{directory.KeyOf(home)}, Premise: premise}}
	p := directory.NewProposal([32]byte{}, d.Head().LastCommand, d.command, now)
	p.Sign(signer(20))
	d.must(d.Submit(p.Cluster, p, now, auth.Ed25519{}))
	d.must(d.SteerRestore(key(20), p.Digest(), directory.CompleteRestore))
	for range phase - directory.RestoreChecking {
		d.finishTask(0)
		d.finishTask(1)
	}
	d.requirePhase(phase)
	return d
}

func (d staged) must(err error) {
	if d.t.Helper(); err != nil {
		d.t.Fatal(err)
	}
}

func (d staged) finishTask(id uint64) {
	g := d.Group(id)
	g.Status.Number, g.Status.Task = g.Status.Number+1, g.Orders.Task.Number
	d.Report(id, g.Status)
}

// requirePhase also requires it of the tasks of some groups.
func (d staged) requirePhase(want directory.RestorePhase, groups ...uint64) {
	if d.t.Helper(); d.Restore().Phase != want {
		d.t.Fatalf("the restore is %s, want %s", d.Restore().Phase, want)
	}
	for _, id := range groups {
		if task, _ := d.Group(id).Orders.Task.Restore(); task.Phase != want {
			d.t.Fatalf("group %d has the task %+v, want %s", id, task, want)
		}
	}
}

func TestStagedRestoreIsDecidedOnceAndAlone(t *testing.T) {
	d := stagedIn(t, directory.RestoreClosing)
	d.finishTask(0)
	d.must(d.Run(&directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: []byte("b")})) // of group 0
	if d.Apply(directory.Plan{&directory.StartSplit{After: 2, Split: directory.Split{{Levels: 1}}}}) == nil {
		t.Error("a closed shard may split")
	}
	if d.SteerRestore(key(0), d.Restore().ID, directory.CancelRestore) == nil {
		t.Error("a node may cancel a restore")
	}
	d.requirePhase(directory.RestoreClosing, 0, 1)
	d.finishTask(1)
	d.must(d.SteerRestore(key(20), d.Restore().ID, directory.CancelRestore))
	if d.ExpireRestore(); d.Run(d.command) == nil || d.Run(&d.command.RestoreKeyspaces) == nil {
		t.Error("another restore may begin during the switch")
	}
	d.requirePhase(directory.RestoreSwitching, 0, 1)
	d.finishTask(0)
	d.finishTask(1)
	if d.requirePhase(directory.RestoreFinished); d.Group(0).Orders.Task.Kind != directory.DeleteKeyspace {
		t.Error("the deletion still waits")
	}
}

func TestStagedRestoreEndsAfterARecovery(t *testing.T) {
	for phase, outcome := range map[directory.RestorePhase]directory.RestorePhase{
		directory.RestoreClosing: directory.RestoreCancelled, directory.RestoreSwitching: directory.RestoreSwitching,
	} {
		d, successor := stagedIn(t, phase), staged{Directory: twoGroups(), t: t}
		successor.InheritRestore(d.Restore())
		successor.requirePhase(outcome, 0, 1)

		d.must(d.Run(&directory.Condemn{Group: 1}))
		d.finishTask(0)
		d.must(d.Run(&directory.Refound{Group: 1, Successor: 2, Nodes: []int{0, 1, 2, 3}, Base: message.Checkpoint{Seq: 1}, Ranges: d.Group(1).Ranges, Destroyed: []int{4, 5, 6}}))
		d.requirePhase(outcome, 0, 2)
		if d.finishTask(2); d.Restore().Running() || d.Group(2).Busy() {
			t.Errorf("the restore is %s, and the new group has %+v", d.Restore().Phase, d.Group(2).Orders.Task)
		}
	}
}

func TestStagedRestoreNeedsItsPremiseInEveryGroup(t *testing.T) {
	for _, outcome := range []directory.RestorePhase{directory.RestoreSwitching, directory.RestoreCancelled} {
		d := stagedOn(t, directory.EmptyTarget, directory.RestoreClosing)
		d.finishTask(0)
		d.finishTask(1)
		d.finishTask(0)
		g := d.Group(1)
		g.Status.Number++ // a report about something else
		d.Report(1, g.Status)
		d.requirePhase(directory.RestoreClosing, 0, 1)
		g.Status.Number, g.Status.Task = g.Status.Number+1, g.Orders.Task.Number
		if outcome == directory.RestoreCancelled {
			g.Status.Task = g.Orders.Task.Objection()
		}
		d.Report(1, g.Status)
		d.requirePhase(outcome, 0, 1)
	}
}

func TestKeepHoldChangesNoHold(t *testing.T) {
	d := twoGroups()
	for millis, want := range map[uint64]int64{0: 0, 1000: now + 1000} {
		d.Hold(millis)
		if d.Hold(directory.KeepHold); d.Head().HoldUntil != want {
			t.Errorf("moves are held until %d, want %d", d.Head().HoldUntil, want)
		}
	}
}

// The target of the move would never be told to switch the shards that it gets.
func TestClosedShardsDoNotMove(t *testing.T) {
	d := stagedOn(t, directory.NoPremise, directory.RestoreClosing, directory.FoundingGroup{ID: 2, Nodes: []int{2, 3, 4, 5}})
	d.finishTask(1)
	d.finishTask(2)
	move := directory.Plan{&directory.StartMove{Source: 1, Target: 2, Ranges: d.Group(1).Ranges}}
	if d.Apply(move) == nil {
		t.Fatal("a closed shard may move")
	}
	d.finishTask(0)
	d.finishTask(1)
	d.must(d.Apply(move))
}

func TestOnlyARestoreThatCanDeleteSaysSo(t *testing.T) {
	for premise, deletes := range map[directory.RestorePremise]bool{directory.NoPremise: true, directory.SameAccess: true, directory.EmptyTarget: false} {
		text := (&directory.StageRestore{Premise: premise}).String()
		if strings.Contains(text, "cannot be undone") != deletes || strings.Contains(text, "No data is deleted") == deletes {
			t.Errorf("premise %d: %s", premise, text)
		}
	}
}
