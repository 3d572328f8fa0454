package recovery

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// replica is the working copy of one member's store, with its log replayed.
type replica struct {
	store   *workcopy.Store
	key     auth.PublicKey
	report  *workcopy.Survivor
	records datadir.Records // of its group
	damage  damage

	unrepeatable bool // see stoppedCluster.diverged

	// replay sets these.
	closings []*message.Closing // unverified
	root     wire.Digest        // of the executed state
	disowned bool               // that differs from one which the replica has signed
}

// An opener brings a store to some slot of its log, as host.OpenRemains does.
type opener func(host.Options, host.Recovery) (*host.Remains, error)

// replayAll opens the stores of one group's replicas, and brings each to the last slot that it has
// executed. The caller closes them.
func replayAll(replicas []*replica) error {
	if err := combine(replicas, leaveOut); err != nil {
		return err
	}
	for _, r := range replicas {
		if err := r.replayToEnd(); err != nil {
			return r.unusable(err, leaveOut)
		}
	}
	return nil
}

// replayToEnd blames the machine for a wrong root only if the store cannot be the cause. So it tries
// again without the rows that a clean stop has parked, and without any if the saved state is itself wrong.
func (r *replica) replayToEnd() error {
	check := *r.store.Check
	retry := func(empty bool, open opener) error {
		*r.store.Check = check
		if err := r.store.StartOver(empty); err != nil {
			return err
		}
		return r.replay(open)
	}
	err := r.replay(host.OpenRemains)
	if errors.Is(err, host.ErrRootMismatch) || errors.Is(err, engine.ErrMismatch) {
		err = retry(false, func(o host.Options, rec host.Recovery) (*host.Remains, error) {
			return host.OpenAt(o, rec, math.MaxInt64)
		})
	}
	if errors.Is(err, host.ErrRootMismatch) && r.unrepeatable {
		err = retry(false, host.OpenDiverged)
		r.disowned = err == nil
	}
	if errors.Is(err, host.ErrRootMismatch) && r.store.Remains != nil {
		if executed, _ := r.store.Remains.Replayed(); executed == 0 {
			err = retry(true, host.OpenRemains)
		}
	}
	return err
}

// replay executes the replica's records on its open store.
func (r *replica) replay(open opener) error {
	x, records := r.store, r.records
	if known := host.KnownClosings(x.Options.Config, x.Rows, records); len(known) > len(r.closings) {
		r.closings = known
	}
	newest := host.Newest(x.Options.Config, x.Rows, nil).Epoch
	if err := x.Check.Inspect(x.Options, workcopy.ReplayOf(records)); err != nil {
		return err
	}
	err := r.execute(func() (err error) {
		x.Remains, err = open(x.Options, workcopy.ReplayOf(records))
		return err
	})
	if err != nil {
		return err
	}
	if r.report.Epoch, _ = x.Remains.Epoch(); r.report.Epoch < newest {
		return errors.New("its WAL is corrupt and lacks the membership that its store belongs to")
	}
	r.report.Executed, r.report.Known = x.Remains.Executed(), x.Remains.Known()
	r.root = x.Remains.Plane().Root()
	return nil
}

// unusable adds the operator's next step to an error of replay, which may be nil.
func (r *replica) unusable(err error, next string) error {
	if err == nil || errors.Is(err, datadir.ErrWrongMachine) {
		return err
	}
	return advice.Refuse(next, "%s is unusable: %w", r.store.Origin, err)
}

// execute calls run, which executes a log on the store, under its machine check.
func (r *replica) execute(run func() error) error {
	check := r.store.Check
	if refusal := check.Refusal(); refusal != nil && check.Implicit && check.Owner.Name == "" && check.Certain {
		return r.withoutMachine(run, refusal)
	}
	return check.Replay(func() (int, error) {
		if err := run(); err != nil {
			return 0, err
		}
		_, verified := r.store.Remains.Replayed()
		return verified, nil
	})
}

// withoutMachine accepts run only if signed roots confirm every slot that it executes.
// A cleanly stopped node has none to execute, and a wrapper of the key-value machine
// may compute the same roots.
func (r *replica) withoutMachine(run func() error, refusal error) (err error) {
	defer func() {
		if recover() != nil { // the key-value machine may panic on another's rows
			err = refusal
		}
	}()
	if err = run(); r.store.Remains != nil {
		if slots, verified := r.store.Remains.Replayed(); slots > verified {
			return refusal
		}
	}
	return err
}

// merge continues the newest trustworthy state with what all the logs prove. The result has
// one part and no directory. It fails with host.ErrNoState if no replica has a state.
func merge(g *directory.Group, replicas []*replica) (*workcopy.State, error) {
	trusted := slices.DeleteFunc(slices.Clone(replicas), func(r *replica) bool { return r.report.Convicted })
	newest := replicas[0] // if all are convicted, choose believes none
	if len(trusted) > 0 {
		newest = slices.MaxFunc(trusted, func(a, b *replica) int { return cmp.Compare(a.report.Executed, b.report.Executed) })
	}
	if err := refuseContradictions(newest, replicas); err != nil {
		return nil, err
	}
	logs, err := readLogs(g, replicas)
	if err != nil {
		return nil, err
	}
	newest, proven, err := choose(newest, replicas, logs)
	if err != nil {
		return nil, err
	}
	return mergedState(g, newest, replicas, logs, proven)
}

// refuseContradictions fails if a replica that is not convicted has executed another batch than from.
func refuseContradictions(from *replica, replicas []*replica) error {
	for _, r := range replicas {
		if slot := r.store.Remains.Contradicts(from.store.Remains); slot != 0 && !r.report.Convicted {
			return advice.Refuse("find out which one, and leave it out", "%s and %s executed different things in slot %d: one of these nodes was faulty", r.report.Dir, from.report.Dir, slot)
		}
	}
	return nil
}

// mergedState seals and describes the state that one of the replicas has been brought to.
func mergedState(g *directory.Group, newest *replica, replicas []*replica, logs *salvage.Logs, proven bool) (*workcopy.State, error) {
	from := newest.store.Remains
	state, err := newest.store.Seal()
	if err != nil {
		return nil, err
	}
	s := &workcopy.State{Genesis: newest.store.Genesis, Parts: []workcopy.Part{{GroupState: workcopy.GroupState{Group: g.ID, State: state}, Store: newest.store}}, Newest: newest.report, Over: from.Over() || logs.Outdated() || logs.Ended(from)}
	_, s.Members = from.Epoch()
	s.LostItems, s.OnlyDamaged = losses(replicas, s), onlyDamaged(replicas)
	if !proven {
		s.Unproven = []uint64{g.ID}
	}
	for _, r := range replicas {
		r.compareWith(s.Members, state.Seq)
		s.Survivors = append(s.Survivors, r.report)
	}
	s.Complete = (&workcopy.Salvaged{Members: s.Members, Survivors: s.Survivors, State: state, Over: s.Over}).Complete()
	return s, nil
}

// compareWith completes the report, given the members and the slot of the merged state.
func (r *replica) compareWith(members *placement.Configuration, slot message.Seq) {
	r.report.Replaced = !slices.Contains(members.Keys(), r.key)
	if r.report.Epoch < members.Epoch { // what its epoch has prepared beyond the closing slot was never executed
		r.report.Known = min(r.report.Known, slot)
	}
}

// mergeAny is merge for a group of which no state may be left. The State is nil then.
func mergeAny(g *directory.Group, replicas []*replica, merge func(*directory.Group, []*replica) (*workcopy.State, error)) (s *workcopy.State, own salvage.Recovered, err error) {
	if len(replicas) == 0 {
		return nil, own, nil
	}
	if s, err = merge(g, replicas); errors.Is(err, host.ErrNoState) {
		return nil, own, nil
	} else if err != nil {
		return nil, own, err
	}
	return s, salvage.Recovered{Remains: s.Parts[0].Store.Remains, Complete: s.Complete}, nil
}
