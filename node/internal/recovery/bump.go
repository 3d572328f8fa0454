package recovery

import (
	"cmp"
	"slices"
	"time"

	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// Revisions says how a recovery keeps the revisions of lost writes from being used again,
// which would make a resumed watch miss events. With the zero value, every keyspace jumps
// to machine.BumpTarget of the present time if writes may have been lost. Stored revisions
// never change. It applies to a machine.Bumper, such as the key-value machine.
type Revisions struct {
	// Keep lets the revisions continue from the recovered state.
	Keep bool
	// BumpBy is added to each keyspace's revision instead, whether or not writes were lost.
	BumpBy uint64
	// BumpTo takes the place of the target that follows from the time, to repeat a recovery exactly.
	BumpTo uint64
	// MarkCompacted also compacts the history before the new revision.
	MarkCompacted bool
}

// Bump returns what a recovery at a time does to the revisions.
func (r Revisions) Bump(lossy bool, now time.Time) machine.Bump {
	b := machine.Bump{By: r.BumpBy, Compact: r.MarkCompacted}
	if lossy && !r.Keep && b.By == 0 {
		b.To = cmp.Or(r.BumpTo, machine.BumpTarget(now.UnixMilli()))
	}
	return b
}

// machineOf returns the machine that can edit the stores' rows. A nil m is the key-value machine,
// unless the rows are another's.
func machineOf(m machine.Machine, stores ...*workcopy.Store) machine.Machine {
	foreign := func(x *workcopy.Store) bool {
		return isCustom(x) || x.Check.Owner.Kind != machineid.KeyValue && !x.Check.Empty
	}
	if m == nil && !slices.ContainsFunc(stores, foreign) {
		return kv.Machine{}
	}
	return m
}

func isCustom(x *workcopy.Store) bool {
	return x.Check.Owner.Kind == machineid.Custom || x.Check.Owner.Kind == machineid.Extended
}

// requireMachine refuses a jump of the revisions in the stores of a custom machine that the caller
// has not named. Only that machine can tell whether it has any, and make them jump.
func requireMachine(m machine.Machine, b machine.Bump, stores ...*workcopy.Store) error {
	i := slices.IndexFunc(stores, isCustom)
	if m != nil || b == (machine.Bump{}) || i < 0 {
		return nil
	}
	return advice.Refuse("run the same command of that machine's program (in Go: servicecli.Main, or package node), or add --bump-revision 0 to accept that lost versions are used again",
		"%w: the data belongs to %s, whose versions only its own program can make jump", datadir.ErrWrongMachine, stores[i].Check.Owner.Describe())
}

// bumper returns nil if m cannot bump, and then fails only when the caller has asked for more than the default.
func (r Revisions) bumper(m machine.Machine) (machine.Bumper, error) {
	if max(r.BumpBy, r.BumpTo) > machine.MaxBump {
		return nil, advice.Refuse("use a smaller number", "revisions can be bumped by at most %d", uint64(machine.MaxBump))
	}
	if bumper, ok := m.(machine.Bumper); ok || r.BumpBy == 0 && !r.MarkCompacted {
		return bumper, nil
	}
	return nil, advice.Refuse("leave out --bump-revision and --mark-compacted, or recover from the machine's own program", "this state machine has no revisions that could be bumped here")
}

// machine is machineOf for the state.
func (s firstState) machine() machine.Machine {
	var named machine.Machine
	if check := s.MachineCheck(); !check.Implicit {
		named = check.Machine
	}
	return machineOf(named, s.Parts[0].Store)
}

// edit changes the state of every group.
func (s firstState) edit(change func(host.Plane) error) (err error) {
	for i, p := range s.Parts {
		if s.Parts[i].State, err = p.Store.Edit(change); err != nil {
			return err
		}
	}
	return nil
}

// bump changes the state to the one that a new cluster created at a time starts from,
// and returns what it did.
func (s firstState) bump(r Revisions, created time.Time) (machine.Bump, error) {
	b := r.Bump(!s.Complete || len(s.Chosen) > 0, created) // other states may have handed out later revisions
	if err := requireMachine(s.machine(), b, s.Parts[0].Store); err != nil {
		return machine.Bump{}, err
	}
	m, err := r.bumper(s.machine())
	if m == nil || b == (machine.Bump{}) {
		return machine.Bump{}, err
	}
	return b, s.edit(func(p host.Plane) error { return p.Bump(m, b, s.Protocol) })
}
