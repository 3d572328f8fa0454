package protocol

import (
	"fmt"

	"github.com/tagma-db/tagma/machine"
)

// MachineRange is the versions of a machine's logic that a program can execute. The zero value means unknown.
type MachineRange struct {
	Oldest int `json:"oldest"`
	Newest int `json:"newest"`
}

// MachineRangeOf returns what a machine declares. See machine.Versioned.
func MachineRangeOf(m machine.Machine) MachineRange {
	if v, ok := m.(machine.Versioned); ok {
		oldest, newest := v.MachineVersions()
		return MachineRange{oldest, newest}
	}
	return MachineRange{1, 1}
}

// Valid reports whether a machine may declare the range.
func (r MachineRange) Valid() bool {
	return 1 <= r.Oldest && r.Oldest <= r.Newest && r.Newest <= machine.MaxVersion
}

// Has reports whether a version is in the range.
func (r MachineRange) Has(version int) bool { return r.Oldest <= version && version <= r.Newest }

// String returns "version 1" or "versions 1 to 2".
func (r MachineRange) String() string {
	if r.Oldest == r.Newest {
		return fmt.Sprintf("version %d", r.Oldest)
	}
	return fmt.Sprintf("versions %d to %d", r.Oldest, r.Newest)
}

// Check returns a *MachineError unless the range has a version.
func (r MachineRange) Check(version int) error {
	if r.Has(version) {
		return nil
	}
	return &MachineError{version, r}
}

// MachineError means that data needs a version of the machine that the program lacks. It
// matches ErrOtherVersion, and its text ends with the next step.
type MachineError struct {
	Needed    int
	Supported MachineRange
}

func (e *MachineError) Error() string {
	text := fmt.Sprintf("the data needs version %d of the state machine, and this program has only %s; use a release of the program that has version %[1]d",
		e.Needed, e.Supported)
	if e.Needed < e.Supported.Oldest {
		text += fmt.Sprintf(", until the cluster runs version %d and this node has caught up and stopped cleanly", e.Supported.Oldest)
	}
	return text
}

// Is serves errors.Is.
func (*MachineError) Is(target error) bool { return target == ErrOtherVersion }
