package recovery

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/jobs"
	"github.com/tagma-db/tagma/internal/host"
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
		return x.Check.Owner.Kind == machineid.Custom || x.Check.Owner.Kind != machineid.KeyValue && !x.Check.Empty
	}
	if m == nil && !slices.ContainsFunc(stores, foreign) {
		return kv.Machine{}
	}
	return m
}

// bumpPlan is what a recovery does to the revisions.
type bumpPlan struct {
	machine.Bump                // zero if nothing
	bumper       machine.Bumper // nil if nothing
	warning      string         // of a jump that may be missing
}

// plan decides how the stores' revisions jump. named is the caller's machine, or nil. Without the machine
// that owns the stores, it refuses if they record that it is a machine.Bumper, and warns if they record nothing.
func (r Revisions) plan(named machine.Machine, b machine.Bump, stores ...*workcopy.Store) (p bumpPlan, err error) {
	m := machineOf(named, stores...)
	if p.bumper, err = r.bumper(m); err != nil || b == (machine.Bump{}) {
		return bumpPlan{}, err
	} else if p.bumper != nil {
		p.Bump = b
	}
	for _, x := range stores {
		const ownProgram = "run the same command of that machine's program (in Go: servicecli.Main, or package node)"
		switch owner := x.Check.Owner; {
		case named != nil || x.Check.Bumps == machineid.No || owner.Kind == machineid.KeyValue || owner.Kind == "" && x.Check.Empty:
		case m != nil: // a wrapper's keyspaces jump as those of kv.Machine do
			p.warning = fmt.Sprintf("warning: only the key-value revisions jump; if %s has further versions, %s instead", owner.Describe(), ownProgram)
		case x.Check.Bumps == machineid.Yes:
			return bumpPlan{}, advice.Refuse(ownProgram+", or add --bump-revision 0 to accept that lost versions are used again",
				"%w: the data belongs to %s, whose versions only its own program can make jump", datadir.ErrWrongMachine, owner.Describe())
		default:
			p.warning = fmt.Sprintf("warning: the versions of %s do not jump, so it may use lost ones again, such as fencing tokens; if it is a machine.Bumper, %s instead", owner.Describe(), ownProgram)
		}
	}
	return p, nil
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

// named returns the caller's machine, or nil.
func (s firstState) named() machine.Machine {
	if check := s.MachineCheck(); !check.Implicit {
		return check.Machine
	}
	return nil
}

// machine is machineOf for the state.
func (s firstState) machine() machine.Machine { return machineOf(s.named(), s.Parts[0].Store) }

// edit changes the state of every group, even if ctx ends. A custom machine need not be safe for concurrent use,
// so its groups change one at a time.
func (s firstState) edit(ctx context.Context, change func(p host.Plane, group uint64) error) error {
	if _, standard := s.machine().(kv.Machine); !standard && s.machine() != nil {
		ctx = jobs.AtMost(ctx, 1)
	}
	return jobs.Each(context.WithoutCancel(ctx), jobs.Edit, len(s.Parts), func(_ context.Context, i int) (err error) {
		p := &s.Parts[i]
		p.State, err = p.Store.Edit(func(plane host.Plane) error { return change(plane, p.Group) })
		return err
	})
}

// bump changes the state to the one that a new cluster created at a time starts from,
// and enters what it did in the result.
func (w *clusterWriter) bump(ctx context.Context, created time.Time) error {
	s, r := w.state, w.to.Revisions
	plan, err := r.plan(s.named(), r.Bump(!s.Complete, created), s.Parts[0].Store)
	if plan.warning != "" {
		w.result.AccessNotes = append(w.result.AccessNotes, plan.warning)
	}
	if w.result.Bump = plan.Bump; plan.bumper == nil {
		return err
	}
	return s.edit(ctx, func(p host.Plane, group uint64) error {
		b := plan.Bump
		// A gap covers only later revisions, and watchers of states that differ may have seen other changes at the same ones.
		b.Compact = b.Compact || slices.ContainsFunc(s.Chosen, func(c workcopy.Choice) bool { return c.Group == group })
		return p.Bump(plan.bumper, b, s.servedProtocol())
	})
}
