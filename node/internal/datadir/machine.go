package datadir

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// ErrWrongMachine is wrapped by every refusal of a MachineCheck.
var ErrWrongMachine = errors.New("wrong state machine")

const useOwnProgram = "use the program that runs this cluster's machine (in Go: servicecli.Main, or package node)"

// MachineCheck decides whether a machine may execute on a directory. In turn it
// consults the MACHINE file, the directory's contents and the signed state roots.
type MachineCheck struct {
	Dir      string
	Machine  machine.Machine
	Implicit bool // the caller named no machine, so Machine is the key-value machine
	Own      machineid.ID
	Recorded machineid.ID
	Override bool         // the operator vouches for Own, whatever the peers run
	Owner    machineid.ID // whose directory it is, as far as Inspect can tell
	Certain  bool         // Owner is more than an inference from operations
	Empty    bool         // Inspect found no trace of any machine

	Bumps machineid.Answer // whether the owner is a machine.Bumper
}

// NewMachineCheck reads the record in dir. A nil m is the key-value machine.
func NewMachineCheck(dir string, m machine.Machine) (c *MachineCheck, err error) {
	c = &MachineCheck{Dir: dir, Machine: m, Implicit: m == nil, Certain: true}
	_, bumps := m.(machine.Bumper)
	if c.Bumps = machineid.AnswerOf(bumps); c.Implicit {
		c.Machine, c.Bumps = kv.Machine{}, machineid.ReadBumps(dir)
	}
	if c.Own, err = machineid.Of(c.Machine); err != nil {
		return nil, err
	}
	c.Recorded, c.Override, err = machineid.ReadOverride(dir)
	c.Owner, c.Override = c.Recorded, c.Override && c.Recorded == c.Own
	return c, err
}

// WriteOwner records what is known about the owner in another directory, such as a backup.
func (c *MachineCheck) WriteOwner(dir string) error {
	if err := c.Owner.Write(dir); err != nil || !c.Owner.NeedsProgram() {
		return err
	}
	return machineid.WriteBumps(dir, c.Bumps)
}

// Inspect samples the log and the rows, unless the record names this machine.
func (c *MachineCheck) Inspect(o host.Options, rec host.Recovery) error {
	if c.Recorded == c.Own {
		return nil
	}
	history := machineid.History{Machine: c.Machine}
	host.SampleResults(o.Store, history.AddResult)
	if err := host.SampleCalls(o, rec, history.AddCall); err != nil {
		return err
	}
	c.Empty = !history.Used
	// A mistaken `tagma start` on a new directory may have left a wrong record.
	if writer, certain := history.Writer(); c.Recorded.Kind == "" || c.Recorded.Kind == machineid.KeyValue && writer.Kind == machineid.Custom {
		c.Owner, c.Certain = writer, certain
	}
	return o.Store.Err()
}

// Refusal is nil if the machine may continue from the owner's state.
func (c *MachineCheck) Refusal() error {
	if c.Owner.Accepts(c.Own) {
		return nil
	}
	next := useOwnProgram
	if c.Own.Kind != machineid.KeyValue && c.Owner.Kind == machineid.KeyValue {
		next = "use the tagma command"
	}
	if c.Own.Kind != machineid.KeyValue || !c.Certain || c.Owner.Kind == machineid.Extended {
		next += fmt.Sprintf(", or write %q to %s if both compute the same results", machineid.Override+c.Own.String(), filepath.Join(c.Dir, machineid.File))
	}
	return advice.Refuse(next, "%w: %s belongs to %s, and this program runs %s", ErrWrongMachine, c.Dir, c.Owner.Describe(), c.Own.Describe())
}

// Replay calls run, which executes the log and returns how many slots the signed
// roots have confirmed, unless the machine is known to be the wrong one. Confirmed
// slots overrule an uncertain owner.
func (c *MachineCheck) Replay(run func() (verified int, err error)) (err error) {
	refusal := c.Refusal()
	if refusal != nil && c.Certain {
		return refusal
	}
	defer func() {
		if refusal != nil && recover() != nil { // a machine may panic on another's rows
			err = refusal
		}
	}()
	verified, err := run()
	if refusal != nil && !errors.Is(err, host.ErrRootMismatch) && (err != nil || verified == 0) {
		return refusal
	}
	if refusal != nil {
		c.Owner = c.Own
	}
	return c.explain(err)
}

// explain names the machine as the cause of a root mismatch.
func (c *MachineCheck) explain(err error) error {
	if !errors.Is(err, host.ErrRootMismatch) {
		return err
	}
	return advice.Refuse(useOwnProgram+" in the release that wrote the log, which needs no quorum; a new release must compute the same results until `tagma upgrade --machine` enables its change (see machine.Versioned); "+
		"if this is that program, the machine is not deterministic or this node's state has diverged; see "+control.DivergenceSteps,
		"%w", fmt.Errorf("%w for %s: with %s, %w", ErrWrongMachine, c.Dir, c.Own.Describe(), err))
}
