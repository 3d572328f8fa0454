package machine

// Versioned is a Machine whose logic can change between releases of its program. Any other
// machine has only version 1.
//
// Replicas must compute the same results while the nodes are restarted one at a time. So a new
// release keeps the old logic, and chooses by Call.MachineVersion:
//
//	if call.MachineVersion >= 2 {
//		// the new rule
//	}
//
// The old logic must also keep reading and writing the same rows, because that work decides where a
// busy batch ends. So even an optimisation needs a new version. sim.CheckWith compares two releases.
//
// Once every node runs that release, operators enable the version with
// `tagma upgrade --machine 2`, which needs protocol version 6. A keyspace never sees its
// version fall, but may see it skip some. Its rows are not converted, so each version must
// read the rows of all earlier ones. The switch alone does not touch a keyspace: its
// Reader.Version stays, and Timed.Due is asked again only when it next changes.
//
// The backup of a keyspace is restored under the version in force, and refused if it is of a later one.
// A restored or recovered cluster runs the highest version in the saved state, or the oldest that the
// restoring program has if that is higher. A client that lacks the version of a proof reads by quorum,
// or fails if it has asked for a proof only.
//
// Saver.Grows and Authenticator.IsLogin get no version, and must give the same answer
// for the same bytes in every release. See docs/operating/upgrade.md.
type Versioned interface {
	Machine
	// MachineVersions returns the range of versions that this build can execute, where
	// 1 ≤ oldest ≤ newest ≤ MaxVersion. A node refuses to start if its data needs another.
	MachineVersions() (oldest, newest int)
}

// MaxVersion is the highest version that a Versioned machine may have.
const MaxVersion = 1<<16 - 1

// MachineVersionOf returns what Call.MachineVersion would be, for methods that get only rows,
// such as Due and Expire. Rows tell it with a method MachineVersion() int; otherwise it is 1.
func MachineVersionOf(rows Rows) int {
	if r, ok := rows.(interface{ MachineVersion() int }); ok {
		return r.MachineVersion()
	}
	return 1
}
