package machine

import "bytes"

// Call is one operation to execute, with all that it may depend on beside
// the rows.
type Call struct {
	Keyspace  []byte   // the keyspace that the request names
	Principal [32]byte // public key of the client that signed the request
	Seq       uint64   // sequence number of the batch
	Time      int64    // agreed time of the batch, milliseconds since 1970
	Op        []byte   // the operation, as the client encoded it: hostile input
	// Protocol is the group's protocol version, from 1. It rises at the same slot
	// on every replica; see docs/operating/upgrade.md.
	Protocol int
	// Limits are the cluster's size limits. Read may depend on them too.
	Limits Limits
	// Delegate says that the operators trust Principal to name the user for whom it acts.
	Delegate bool
	// Grants are the rights that the operators have given Principal in Keyspace; see GrantEnforcer. Read may depend on
	// them too. A verified read sees the zero value, because only a key that may read everything gets proofs.
	Grants Grants
	// Permanent says that the operators have listed Keyspace in the setting permanent. A GrantEnforcer must then
	// keep all its history, whoever asks. Read may depend on it too, but a verified read sees false.
	Permanent bool
	// LeaseLag is how many milliseconds the lease clock of a Leased machine is behind Time.
	// It is negative if that clock has run on while Time stood still, after clocks were set back.
	LeaseLag int64
	// Floor is not 0 after a recovery that may have lost whole keyspaces; see Bumper. A
	// keyspace that was never written must continue above it. Verified reads see 0.
	Floor uint64
	// Logins says how long the logins of an Authenticator last. Read and MayProve may depend
	// on it too, but a verified read itself sees the zero value.
	Logins LoginPolicy
	// Cluster is the identity of the cluster's genesis, to which an Authenticator can bind a signature.
	// A restored or recovered cluster has another. It is zero in a verified read, and before protocol version 5.
	Cluster [32]byte
	// MachineVersion is the version of the machine's logic that is in force, from 1; see Versioned.
	// Read may depend on it too. A verified read sees that of its checkpoint.
	MachineVersion int
}

// Machine is a deterministic replicated service.
type Machine interface {
	// Execute runs one operation on the rows of its keyspace and returns its
	// result. Operations that are malformed or not allowed return a result
	// that says so and write nothing; Execute never panics on any Op. The
	// result must not alias rows; it may alias nothing of call.Op.
	Execute(rows Rows, call Call) (result []byte)
}

// Reader is a Machine with operations that write nothing and that each replica
// may therefore answer from the state it stands at, without the order.
type Reader interface {
	Machine
	// Read runs such an operation and does not write. Its result follows from
	// the rows, call.Keyspace, call.Principal, call.Protocol, call.MachineVersion and call.Op alone, and so does version,
	// a number that only grows as the keyspace changes; call.Seq and call.Time are 0.
	// The result must not contain the version: replicas stand at different
	// ones, and their results must be equal wherever what was asked for is. ok
	// is false if the operation might write; whether it is follows from call.Op
	// alone. Read never panics on any Op; the result must not alias rows.
	Read(rows Rows, call Call) (result []byte, version uint64, ok bool)
	// Version is that which Read would tell.
	Version(rows Rows) uint64
}

// Saver is a Machine that can tell which operations a replica may take whose
// disk is full; of another Machine it takes none.
type Saver interface {
	Machine
	// Grows reports whether an operation may leave more in the rows than it
	// found, but for a few bytes. It follows from op alone and never panics.
	Grows(op []byte) bool
	// Tells reports whether the answer to an operation may be long: answers are
	// kept for a while. It follows from op alone and never panics.
	Tells(op []byte) bool
}

// Timed is a Machine in whose keyspaces something falls due as the agreed time
// passes, also while nobody asks for anything.
type Timed interface {
	Machine
	// Due is the agreed time at which Expire is wanted next, 0 if it is not. It
	// follows from the rows of the keyspace alone.
	Due(rows Rows) (time int64)
	// Expire does what is due at an agreed time, or the first part of it if that is
	// much: Due tells. If it keeps leaving the keyspace due without doing any work,
	// replicas log that, and call it only five times a second.
	Expire(rows Rows, time int64)
}

// Rows is an ordered map of byte strings: the durable state of one keyspace
// of a Machine. Reads see earlier writes. Slices that it returns are valid
// until the next write and must not be changed; slices given to it may be
// reused after the call. Disk errors do not surface here: the replica stops.
type Rows interface {
	// Get returns the value of key, and whether it is there.
	Get(key []byte) (value []byte, ok bool)
	// Set writes one row. A key has at most 60 KiB; a longer one stops every
	// replica.
	Set(key, value []byte)
	// Add is Set for a row that is known not to exist, as one named by a number
	// that only grows: it spares a look at what is replaced. If the row does
	// exist, a replica that crashes may lose its state.
	Add(key, value []byte)
	// Delete removes one row; it need not exist.
	Delete(key []byte)
	// First returns the first row whose key is prefix and rest more bytes, and
	// whether there is one. Where newer rows stand before older ones, it is
	// much quicker than Scan.
	First(prefix []byte, rest int) (key, value []byte, ok bool)
	// Scan calls yield for the rows lo ≤ key < hi in ascending order until it
	// returns false. A nil hi means no upper bound. The rows must not be
	// written from within yield; key and value are valid only during it.
	Scan(lo, hi []byte, yield func(key, value []byte) bool)
	// ScanBack is Scan in descending order.
	ScanBack(lo, hi []byte, yield func(key, value []byte) bool)
}

// Payer is Rows that count what an operation costs. What rows do not show, as a signature
// to check or a list to sort, a Machine pays for: it changes no result.
type Payer interface {
	Rows
	Pay(rows int) // as much as a Scan takes for so many
}

// Pay pays where that counts.
func Pay(to Rows, rows int) {
	if p, ok := to.(Payer); ok {
		p.Pay(rows)
	}
}

// FirstOf is First of rows that remember nothing. Key and value are copies.
func FirstOf(rows interface {
	Scan(lo, hi []byte, yield func(key, value []byte) bool)
}, prefix []byte, rest int) (key, value []byte, ok bool) {
	hi := bytes.Clone(prefix)
	for len(hi) > 0 && hi[len(hi)-1] == 0xff {
		hi = hi[:len(hi)-1]
	}
	if len(hi) == 0 {
		hi = nil
	} else {
		hi[len(hi)-1]++
	}
	rows.Scan(prefix, hi, func(k, v []byte) bool {
		if ok = len(k) == len(prefix)+rest; ok {
			key, value = bytes.Clone(k), append([]byte{}, v...)
		}
		return !ok
	})
	return key, value, ok
}

// Snapshot is a fixed state of Rows. Its reads are those of Rows, but slices
// stay valid until Close. It may be used by one goroutine at a time, another
// than that of the Rows.
type Snapshot interface {
	Get(key []byte) (value []byte, ok bool)
	Scan(lo, hi []byte, yield func(key, value []byte) bool)
	ScanBack(lo, hi []byte, yield func(key, value []byte) bool)
	Close() error
}
