package directory_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// movingFixture is at protocol 3, and moves the keyspace "moving" from group 0 to group 1.
func movingFixture(t *testing.T) (*fixture, *directory.AbortMove) {
	f := newFixture(t)
	f.must(f.Run(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.V3}}))
	for id := range 6 {
		f.SetSupport(f.Node(id))
	}
	f.Activate()
	f.report(0, func(*directory.Status) {})
	f.report(1, func(*directory.Status) {})
	f.must(f.Run(&directory.MoveKeyspace{Keyspace: []byte("moving"), Target: 1}))
	return f, &directory.AbortMove{Number: 1, Target: 1, Ranges: f.Group(0).Orders.Move.Ranges}
}

func (f *fixture) reportPhase(group uint64, p directory.Phase) {
	f.report(group, func(s *directory.Status) { s.Move, s.Phase = f.Head().Moves, p })
}

func (f *fixture) retry(a directory.Attempt, id uint64) directory.Retry {
	f.publish()
	return f.source.Retry(a, id)
}

func deleting(name string) *directory.RunTask {
	return &directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: []byte(name)}
}

func TestAbortMove(t *testing.T) {
	old := newFixture(t)
	old.refuses("tagma upgrade", func() error { return old.Run(&directory.AbortMove{}) })

	f, abort := movingFixture(t)
	for _, x := range []directory.AbortMove{{}, {Source: 9}, {Number: 2, Target: 1, Ranges: abort.Ranges}, {Number: 1, Ranges: abort.Ranges},
		{Number: 1, Source: 1, Target: 1, Ranges: abort.Ranges}, {Number: 1, Target: 1, Ranges: directory.Everything()}} {
		f.refuses("not under way", func() error { return f.Run(&x) })
	}
	f.must(f.Run(abort))
	f.must(f.Run(abort))
	f.reportPhase(0, directory.Aborted)
	if m, r := f.Group(1).Orders.Move, f.retry(directory.GroupMoves, 1); m.Stage != directory.Cancelled || r.After != now+600_000 {
		t.Errorf("the move is %s, and the target is paused until %d", m.Stage, r.After)
	}
	f.reportPhase(0, directory.Clean)
	f.reportPhase(1, directory.Clean)
	f.refuses("not under way", func() error { return f.Run(abort) })
	f.refuses("not under way", func() error { return f.Run(&directory.AbortMove{}) })

	f, abort = movingFixture(t)
	f.reportPhase(0, directory.Sealed)
	f.refuses("sealed", func() error { return f.Run(abort) })
	f.reportPhase(1, directory.Open)
	f.refuses("complete", func() error { return f.Run(abort) })
}

func TestPausesAfterFailedMovesDoubleUpToALimit(t *testing.T) {
	f, _ := movingFixture(t)
	for failures := range 70 {
		f.reportPhase(0, directory.Aborted)
		want := min(int64(5000)<<min(failures, 20), 1_800_000)
		if source, target := f.retry(directory.GroupMoves, 0), f.retry(directory.GroupMoves, 1); source.After != now+want || target.After != now+2*want {
			t.Fatalf("after %d failures: %+v and %+v", failures+1, source, target)
		}
		f.reportPhase(0, directory.Clean)
		f.reportPhase(1, directory.Clean)
		f.must(f.Run(&directory.MoveKeyspace{Keyspace: []byte("moving"), Target: 1}))
	}
}

func TestTasksWaitForTheirGroup(t *testing.T) {
	f, _ := movingFixture(t)
	running := func(group uint64, want string) {
		t.Helper()
		if g := f.Group(group); string(g.Orders.Task.Keyspace) != want {
			t.Fatalf("group %d has a task for %q, want %q", group, g.Orders.Task.Keyspace, want)
		}
	}
	finish := func() { f.report(0, func(s *directory.Status) { s.Task++ }) }
	for _, name := range []string{"first", "moving", "second", "second"} {
		f.must(f.Run(deleting(name)))
	}
	running(0, "first")
	finish()
	running(0, "second")
	finish()
	running(0, "second")
	running(1, "")
	f.reportPhase(1, directory.Open)
	running(1, "moving")
	if g := f.Group(0); g.Orders.Task.Number != 2 {
		t.Errorf("group 0 got %d tasks", g.Orders.Task.Number)
	}

	f.must(f.Run(&directory.Condemn{Group: 1}))
	if f.publish(); !f.source.Queued([]byte("moving")) {
		t.Error("the task of a condemned group is lost")
	}
}

func TestTaskQueueIsBounded(t *testing.T) {
	f, _ := movingFixture(t)
	f.must(f.Run(deleting("first")))
	directory.FillTaskQueue(f.Directory, func(i int) []byte { return fmt.Append(bytes.Repeat([]byte{'x'}, 250), i) })
	f.refuses("wait for groups", func() error { return f.Run(deleting("one more")) })
	if err := codec.Decode(codec.Encode(f.source.Export()), &directory.Update{}); err != nil {
		t.Errorf("a directory with a full queue does not decode: %v", err)
	}
}

func TestLateLearner(t *testing.T) {
	f, _ := movingFixture(t)
	f.must(f.Apply(directory.Plan{&directory.SetMembers{Group: 1, Nodes: []int{1, 2, 3, 5}}}))
	evictAfter := f.Policy().Settings.EvictAfter
	deadline := func() int64 {
		f.publish()
		return f.source.LearnerDeadline(f.Group(1))
	}
	for _, stale := range []*directory.LateLearner{{Group: 1, Step: 2}, {Group: 0}, {Group: 9}} {
		if f.Apply(directory.Plan{stale}) == nil || deadline() != now+evictAfter {
			t.Fatalf("%+v was applied, or the deadline is %d", stale, deadline())
		}
	}
	f.must(f.Apply(directory.Plan{&directory.LateLearner{Group: 1, Step: 1}}))
	if r := f.retry(directory.NodeLearns, 5); deadline() != now+2*evictAfter || r.After != now+evictAfter {
		t.Errorf("the next deadline is %d, and the node has %+v", deadline(), r)
	}
	f.report(1, func(s *directory.Status) { s.Step, s.Epoch = 1, 1 })
	if f.retry(directory.NodeLearns, 5).Failures+f.retry(directory.GroupStep, 1).Failures != 0 || deadline() != 0 {
		t.Error("a success did not clear the failures")
	}
}

func TestSetBackLeavesNothingInTheFuture(t *testing.T) {
	f, abort := movingFixture(t)
	const ahead = 1e12
	f.advanceTo(ahead)
	f.must(f.Run(abort))
	f.must(f.Apply(directory.Plan{&directory.SetMembers{Group: 1, Nodes: []int{1, 2, 3, 5}}, &directory.LateLearner{Group: 1, Step: 1}}))
	f.Hold(1000)
	rotate := func(from, to int) error {
		r := directory.NewRenewal(clusterID, signer(from), signer(to))
		return f.Renew(clusterID, &r, auth.Ed25519{})
	}
	f.must(rotate(0, 100))
	f.SetHealth(0, directory.Down)
	f.advanceTo(2 * ahead)
	f.SetHealth(0, directory.Evict)
	f.advanceTo(now)
	f.SetBack(now)
	h, n := f.Head(), f.Node(0)
	for what, at := range map[string]int64{"hold": h.HoldUntil - directory.MaxHold, "eviction": h.EvictedAt, "outage": n.DownSince, "key": n.KeySince,
		"pause": f.retry(directory.GroupMoves, 1).After, "learner": f.retry(directory.GroupStep, 1).Since, "late node": f.retry(directory.NodeLearns, 5).After} {
		if at != now {
			t.Errorf("the %s is dated %d, want %d", what, at, now)
		}
	}
	f.must(rotate(100, 101))
}
