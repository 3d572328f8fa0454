package directory_test

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

// newCourt is a fixture with convictions, in which removals are on.
func newCourt(t testing.TB) *fixture {
	f := newFixture(t)
	f.must(f.Run(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.V6}}))
	for id := range f.Head().NextNode {
		f.SetSupport(f.Node(id))
	}
	f.Activate()
	if f.Removals().Enabled {
		t.Fatal("an upgrade has turned removals on")
	}
	f.must(f.Run(&directory.Configure{Name: directory.RemoveLiarsName, Value: "on"}))
	f.publish()
	return f
}

// lie returns a proof against a founder's seat in a group.
func (f *fixture) lie(charge message.Charge, group uint64, node int) *directory.LieProof {
	g := f.Group(group)
	cfg, seat := g.Config(f.group0.Epoch.Config), slices.Index(g.Seats.Nodes, node)
	checkpoint := func(seat int, root byte) *wire.Frame {
		h := wire.Header{Kind: uint8(message.KindCheckpoint), Cluster: clusterID, Group: group, Epoch: cfg.Epoch, Author: uint16(seat)}
		body := make([]byte, 80)
		if body[7], body[16] = 1, root; charge == message.ChargeInvalid {
			body = body[:3]
		}
		return wire.EncodeSigned(h, body, signer(g.Seats.Nodes[seat]).Sign)
	}
	e := &message.Evidence{Charge: charge, Culprit: seat, Frames: []*wire.Frame{checkpoint(seat, 1)}}
	switch charge {
	case message.ChargeEquivocation:
		e.Frames = append(e.Frames, checkpoint(seat, 2))
		slices.SortFunc(e.Frames, func(a, b *wire.Frame) int { x, y := a.Digest(), b.Digest(); return bytes.Compare(x[:], y[:]) })
	case message.ChargeDiverged:
		for other := range cfg.Members {
			if other != seat {
				e.Frames = append(e.Frames, checkpoint(other, 2))
			}
		}
	}
	return directory.NewLieProof(e, cfg)
}

// judge is what a member of group 0 does with a proof.
func (f *fixture) judge(p *directory.LieProof, start directory.EpochStart) error {
	f.publish()
	o, err := f.source.Consider(p)
	if err != nil {
		return err
	}
	return f.source.Judge(p, o, &start)
}

func (f *fixture) convict(charge message.Charge, group uint64, node int) {
	f.t.Helper()
	p := f.lie(charge, group, node)
	f.must(f.judge(p, directory.EpochStart{}))
	f.must(f.Convict(p))
}

func (f *fixture) requireRemovals(want ...directory.RemovalState) {
	f.t.Helper()
	f.publish()
	var got []directory.RemovalState
	for _, x := range f.source.Convictions() {
		got = append(got, planner.RemovalsOf(f.source.Snapshot, 0).State(x))
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("the removals are %v, want %v", got, want)
	}
}

// reseat has a group change its members, and report each step.
func (f *fixture) reseat(group uint64, nodes ...int) {
	f.t.Helper()
	f.must(f.Apply(directory.Plan{&directory.SetMembers{Group: group, Nodes: nodes}}))
	for step := f.Group(group).Orders.Step; step.Pending(); step = f.Group(group).Orders.Step {
		f.report(group, func(s *directory.Status) { s.Step, s.Epoch = step.Number, step.Next.Members.Epoch })
	}
}

func TestProofNeedsEveryKeyToBeCurrent(t *testing.T) {
	for charge, convicts := range map[message.Charge]bool{message.ChargeEquivocation: true, message.ChargeDiverged: false, message.ChargeInvalid: false} {
		for _, replaced := range []int{4, 2} {
			f := newCourt(t)
			p := f.lie(charge, 1, 4)
			f.must(f.judge(p, directory.EpochStart{}))
			f.must(f.Run(&directory.ReplaceNode{ID: replaced, With: identity(20)})) // the old key still has its seat
			if err := f.Convict(p); errors.Is(err, directory.ErrRetiredKey) == (convicts && replaced != 4) {
				t.Errorf("%s of node 4, after node %d got a new key: %v", charge, replaced, err)
			}
		}
	}
}

func TestProofMustNameTheRecordedEpoch(t *testing.T) {
	f := newCourt(t)
	for name, edit := range map[string]func(*directory.LieProof){
		"offset":  func(p *directory.LieProof) { p.Offset++ },
		"base":    func(p *directory.LieProof) { p.Base.Seq++ },
		"members": func(p *directory.LieProof) { p.Members[0] = key(5) },
	} {
		p := f.lie(message.ChargeInvalid, 1, 4)
		if edit(p); !errors.Is(f.judge(p, directory.EpochStart{}), directory.ErrOtherEpoch) {
			t.Errorf("a proof with another %s is accepted", name)
		}
	}
	old, equivocation := f.lie(message.ChargeDiverged, 1, 4), f.lie(message.ChargeEquivocation, 1, 4)
	before := f.Group(1).Seats.Members
	f.reseat(1, 5, 2, 3, 4)
	for _, p := range []*directory.LieProof{old, f.lie(message.ChargeInvalid, 1, 4)} {
		if err := f.judge(p, directory.EpochStart{Before: before}); !errors.Is(err, directory.ErrOtherEpoch) {
			t.Errorf("%s of epoch %d without a closing: %v", p.Evidence.Charge, p.Evidence.Frames[0].Epoch, err)
		}
	}
	if f.judge(f.lie(message.ChargeInvalid, 1, 4), directory.EpochStart{Before: f.Group(1).Seats.Members}) == nil {
		t.Error("an epoch passes for the one before it, and so needs no closing")
	}
	f.must(f.judge(equivocation, directory.EpochStart{}))
}

func TestNodeHasOneProofForEachSeat(t *testing.T) {
	f := newCourt(t)
	again := func(charge message.Charge, group uint64) {
		t.Helper()
		f.refuses("already convicted", func() error { return f.Convict(f.lie(charge, group, 1)) })
	}
	f.convict(message.ChargeDiverged, 1, 1)
	again(message.ChargeInvalid, 1)
	f.convict(message.ChargeInvalid, 0, 1)
	f.convict(message.ChargeEquivocation, 1, 1)
	again(message.ChargeEquivocation, 0)
	old := newFixture(t)
	old.refuses("has no convictions", func() error { return old.Convict(old.lie(message.ChargeEquivocation, 1, 1)) })
}

func TestConvictionLastsUntilAPardon(t *testing.T) {
	f := newCourt(t)
	p := f.lie(message.ChargeEquivocation, 1, 4)
	f.must(f.Apply(directory.Plan{&directory.SetMembers{Group: 0, Nodes: []int{0, 1, 2, 4}}}))
	f.must(f.Convict(p))
	if g := f.Group(0); g.Want != nil || !g.Orders.Step.Drop {
		t.Errorf("group 0 still wants %v", g.Want)
	}
	f.report(0, func(s *directory.Status) { s.Step = 1 })
	run := func(c directory.Command) func() error { return func() error { return f.Run(c) } }
	rotation := directory.NewRenewal(clusterID, signer(4), signer(20))
	f.refuses("cannot rotate", func() error { return f.Renew(clusterID, &rotation, auth.Ed25519{}) })
	f.refuses("cannot become active", run(&directory.SetNodeState{Nodes: []int{4}}))
	f.refuses("needs a new key", run(&directory.Pardon{ID: 4, Key: key(4), Cause: "bad memory"}))
	f.refuses("needs the cause", run(&directory.Pardon{ID: 4, Key: key(20)}))
	f.refuses("already registered", run(&directory.Pardon{ID: 4, Key: key(3), Cause: "bad memory"}))
	f.refuses("not convicted", run(&directory.Pardon{ID: 3, Key: key(20), Cause: "bad memory"}))
	f.refuses("on or off", run(&directory.Configure{Name: directory.RemoveLiarsName, Value: "yes"}))
	if f.Apply(directory.Plan{&directory.CreateGroup{Nodes: []int{0, 1, 2, 4}}}) == nil {
		t.Error("a convicted node has joined a new group")
	}
	moved := identity(4)
	moved.Address = "elsewhere:1"
	f.must(f.Run(&directory.ReplaceNode{ID: 4, With: moved}))
	f.reseat(1, 1, 2, 3, 5)
	if n := f.Node(4); !f.Convicted(4) || !f.Key(key(4)).Retired || n.State != directory.Evicted {
		t.Errorf("without a seat, the node is %+v", n)
	}
	f.refuses("its key is retired", run(&directory.ReplaceNode{ID: 4, With: identity(4)}))

	f.must(f.Run(&directory.Pardon{ID: 4, Key: key(20), Cause: "bad memory"}))
	f.SetHealth(4, directory.Up)
	if x := f.Conviction(1); x.Ending != directory.EndedByPardon || x.Cause != "bad memory" || f.Node(4).State != directory.Active || !bytes.Equal(f.ProofOf(1), codec.Encode(p)) {
		t.Errorf("after the pardon, the record is %+v and the node %+v", x, f.Node(4))
	}
	f.refuses("has been retired", func() error { return f.Convict(p) })
}

func TestRemovalsRunInTurnUpToTheLimit(t *testing.T) {
	f := newCourt(t)
	f.convict(message.ChargeDiverged, 0, 1)
	f.convict(message.ChargeDiverged, 1, 1)
	f.convict(message.ChargeEquivocation, 1, 4)
	f.requireRemovals(directory.RemovalDue, directory.RemovalDue, directory.RemovalDue)
	f.StartRemoval(1)
	f.requireRemovals(directory.RemovalRunning, directory.RemovalQueued, directory.RemovalAtLimit)
	if s := f.source; !s.Expelled(1, 0) || s.Expelled(1, 1) || s.Expelled(4, 1) {
		t.Error("the removal takes other seats than that of node 1 in group 0")
	}
	f.SetHealth(5, directory.Down)
	f.requireRemovals(directory.RemovalNoSpare, directory.RemovalDue, directory.RemovalAtLimit)
	f.SetHealth(5, directory.Up)
	f.must(f.Apply(directory.Plan{&directory.SetMembers{Group: 0, Nodes: []int{0, 5, 2, 3}}}))
	f.StartRemoval(2) // its statements have come too late
	f.requireRemovals(directory.RemovalRunning, directory.RemovalQueued, directory.RemovalAtLimit)
	f.reseat(0, 0, 5, 2, 3)
	f.requireRemovals(directory.RemovalDone, directory.RemovalDue, directory.RemovalAtLimit)
	f.must(f.Run(&directory.ReplaceNode{ID: 1, With: identity(20)}))
	f.requireRemovals(directory.RemovalDone, directory.RemovalDone, directory.RemovalDue)
	f.EnableRemovals(false)
	f.StartRemoval(3)
	f.requireRemovals(directory.RemovalDone, directory.RemovalDone, directory.RemovalDisabled)
	if r := f.Removals(); r.Nodes != 0 || r.Current != 0 {
		t.Errorf("the row is %+v", r)
	}
}

func TestSuccessorOfALiarIsALearner(t *testing.T) {
	f := newCourt(t)
	f.convict(message.ChargeEquivocation, 1, 4)
	f.SetHealth(4, directory.Down)
	f.must(f.Apply(directory.Plan{&directory.SetMembers{Group: 1, Nodes: []int{1, 2, 3, 5}}}))
	if learner, waits := f.Group(1).Learner(); !waits || learner != 5 {
		t.Errorf("the step is %+v", f.Group(1).Orders.Step)
	}
}

func FuzzLieProof(f *testing.F) {
	court := newCourt(f)
	for _, charge := range []message.Charge{message.ChargeEquivocation, message.ChargeDiverged, message.ChargeInvalid} {
		f.Add(codec.Encode(court.lie(charge, 1, 4)))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Default, raw, func(b []byte) { _ = codec.Decode(b, &directory.LieProof{}) })
		var p directory.LieProof
		if codec.Decode(raw, &p) != nil {
			return
		}
		if !bytes.Equal(codec.Encode(&p), raw) {
			t.Fatal("a proof has two encodings")
		}
		if o, err := court.source.Consider(&p); err == nil && court.source.Judge(&p, o, &directory.EpochStart{}) == nil && o.Node != 4 {
			t.Fatalf("node %d is framed", o.Node)
		}
	})
}

func TestProofMustBeOfANodeOfThisCluster(t *testing.T) {
	f := newCourt(t)
	foreign, stranger := f.lie(message.ChargeEquivocation, 1, 4), f.lie(message.ChargeEquivocation, 1, 4)
	foreign.Evidence.Frames[0].Cluster[0]++
	stranger.Members[stranger.Evidence.Culprit] = key(20)
	for name, p := range map[string]*directory.LieProof{"another cluster": foreign, "an unknown key": stranger} {
		if _, err := f.source.Consider(p); err == nil {
			t.Errorf("a proof of %s is considered", name)
		}
	}
}

func TestRemovalWaitsForAQuorumAndStopsWithItsSetting(t *testing.T) {
	f := newCourt(t)
	f.convict(message.ChargeInvalid, 1, 4)
	f.StartRemoval(1)
	f.SetHealth(2, directory.Down)
	f.SetHealth(3, directory.Down)
	f.requireRemovals(directory.RemovalNoSpare)
	f.EnableRemovals(false)
	if f.requireRemovals(directory.RemovalDisabled); f.source.Expelled(4, 1) {
		t.Error("a removal goes on although the setting is off")
	}
}

func TestPardonActivatesANodeThatHasAnsweredSinceItsEviction(t *testing.T) {
	f := newCourt(t)
	f.convict(message.ChargeEquivocation, 1, 4)
	f.SetHealth(4, directory.Down)
	f.advanceTo(now + f.Policy().Settings.EvictAfter)
	f.SetHealth(4, directory.Evict)
	f.SetHealth(4, directory.Up)
	if state := f.Node(4).State; state != directory.Evicted {
		t.Fatalf("after a probe, the node is %v", state)
	}
	f.must(f.Run(&directory.Pardon{ID: 4, Key: key(20), Cause: "bad memory"}))
	if state := f.Node(4).State; state != directory.Active {
		t.Errorf("after the pardon, the node is %v", state)
	}
}

func TestConvictedNodeGetsNoRecordForASeatThatItHasLost(t *testing.T) {
	f := newCourt(t)
	late := f.lie(message.ChargeInvalid, 1, 1)
	f.convict(message.ChargeInvalid, 0, 1)
	f.reseat(1, 5, 2, 3, 4)
	f.refuses("already convicted", func() error { return f.Convict(late) })
}

func TestOperatorsDirectChangeEndsAConviction(t *testing.T) {
	f := newCourt(t)
	f.convict(message.ChargeEquivocation, 0, 3)
	f.must(f.Run(&directory.ChangeOperators{Threshold: 1}))
	f.must(f.Change(&placement.Change{By: key(operatorA), Next: f.Group(0).Seats.Members.Replace(3, identity(20).Node)}))
	if x := f.Conviction(1); x.Ending != directory.EndedByReplacement {
		t.Errorf("the conviction is %v", x.Ending)
	}
}

func TestProofWaitsForTheUpgrade(t *testing.T) {
	f := newFixture(t)
	f.refuses("has no convictions", func() error { return f.judge(f.lie(message.ChargeEquivocation, 1, 4), directory.EpochStart{}) })
}

// A request waits for its statements, and the node may have got another key by then.
func TestRotationOfARetiredKeyIsRefused(t *testing.T) {
	f := newCourt(t)
	f.must(f.Rotate(&directory.Rotation{Old: key(5), New: key(20)}))
	f.refuses("not the current key", func() error { return f.Rotate(&directory.Rotation{Old: key(5), New: key(21)}) })
}
