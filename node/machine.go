package node

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/machine"
)

// ErrWrongMachine is wrapped by the error of a call that was given another state
// machine than the one that a directory or its cluster belongs to.
//
// If two machines compute the same results, as kv.Machine and a wrapper that only adds
// metrics do, write "override" and the name from the error to the file MACHINE in the
// node's directory, for example "override key-value". Signed roots are still compared.
var ErrWrongMachine = errors.New("wrong state machine")

const useOwnProgram = "use the program that runs this cluster's machine (in Go: node.Run, node.WriteBackup, node.Recover)"

// machineCheck decides whether a machine may execute on a directory. In turn it
// consults the MACHINE file, the directory's contents and the signed state roots.
type machineCheck struct {
	dir      string
	machine  machine.Machine
	own      machineid.ID
	recorded machineid.ID
	override bool         // the operator vouches for own, whatever the peers run
	owner    machineid.ID // whose directory it is, as far as inspect can tell
	certain  bool         // owner is more than an inference from operations
	empty    bool         // inspect found no trace of any machine
}

// newMachineCheck reads the record in dir. A nil m is the key-value machine.
func newMachineCheck(dir string, m machine.Machine) (c *machineCheck, err error) {
	m = orKeyValue(m)
	c = &machineCheck{dir: dir, machine: m, certain: true}
	if c.own, err = machineid.Of(m); err != nil {
		return nil, err
	}
	c.recorded, c.override, err = machineid.ReadOverride(dir)
	c.owner, c.override = c.recorded, c.override && c.recorded == c.own
	return c, err
}

// inspect samples the log and the rows, unless the record names this machine.
func (c *machineCheck) inspect(o host.Options, rec host.Recovery) error {
	if c.recorded == c.own {
		return nil
	}
	history := machineid.History{Machine: c.machine}
	host.SampleResults(o.Store, history.AddResult)
	if err := host.SampleCalls(o, rec, history.AddCall); err != nil {
		return err
	}
	c.empty = !history.Used
	// A mistaken `tagma start` on a new directory may have left a wrong record.
	if writer, certain := history.Writer(); c.recorded.Kind == "" || c.recorded.Kind == machineid.KeyValue && writer.Kind == machineid.Custom {
		c.owner, c.certain = writer, certain
	}
	return o.Store.Err()
}

// refusal is nil if the machine may continue from the owner's state.
func (c *machineCheck) refusal() error {
	if c.owner.Accepts(c.own) {
		return nil
	}
	next := useOwnProgram
	if c.own.Kind != machineid.KeyValue && c.owner.Kind == machineid.KeyValue {
		next = "use the tagma command"
	}
	if c.own.Kind != machineid.KeyValue || !c.certain || c.owner.Kind == machineid.Extended {
		next += fmt.Sprintf(", or write %q to %s if both compute the same results", machineid.Override+c.own.String(), filepath.Join(c.dir, machineid.File))
	}
	return advice.Refuse(next, "%w: %s belongs to %s, and this program runs %s", ErrWrongMachine, c.dir, c.owner.Describe(), c.own.Describe())
}

// replay calls run, which executes the log and returns how many slots the signed
// roots have confirmed, unless the machine is known to be the wrong one. Confirmed
// slots overrule an uncertain owner.
func (c *machineCheck) replay(run func() (verified int, err error)) (err error) {
	refusal := c.refusal()
	if refusal != nil && c.certain {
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
		c.owner = c.own
	}
	return c.explain(err)
}

// explain names the machine as the cause of a root mismatch.
func (c *machineCheck) explain(err error) error {
	if !errors.Is(err, host.ErrRootMismatch) {
		return err
	}
	return advice.Refuse(useOwnProgram+" in the version that wrote the log; if this is that program, the machine is not deterministic or this node's state has diverged",
		"%w", fmt.Errorf("%w for %s: with %s, %w", ErrWrongMachine, c.dir, c.own.Describe(), err))
}
