package loss

import (
	"bytes"
	"errors"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/machine"
)

// Kind says what an Item is.
type Kind string

// The kinds of items.
const (
	Key   Kind = "key"   // Item.Key
	Range Kind = "range" // the keys from Item.Key on and before Item.End, as far as they are missing afterwards
	Lease Kind = "lease" // Item.Name is its ID in hexadecimal
	User  Kind = "user"  // Item.Name
	Role  Kind = "role"  // Item.Name
	Other Kind = "other" // Item.Name is a sentence
)

// ErrUnlistable says that a loss may leave wrong values behind whose keys cannot be named.
var ErrUnlistable = errors.New("its loss cannot be listed key by key")

// Item is something that a recovery gives up.
type Item struct {
	Group    uint64
	Keyspace string      // empty if its name is lost too
	Hash     wire.Digest // of that name; zero if the item belongs to no one keyspace
	Kind     Kind
	Key, End []byte // an empty End is no bound
	Name     string
	Kept     bool // the Key exists, but may have been changed or deleted since, or has lost its lease
}

// Keyspace is the machine's rows of one keyspace, without the lost ones.
type Keyspace struct {
	Rows   machine.Rows
	Damage Damage // may be empty, if only the keyspace's sessions or transactions are damaged
	Time   int64  // agreed time

	// Busy says that work such as a large delete may have been unfinished.
	Busy bool
	// Restoring says that the host cannot tell whether a restore was unfinished.
	Restoring bool
	// Void says that none of the data or access rules is certain to be current.
	Void bool

	// Pause lets the host save what is written. It must not be called during a scan.
	Pause func()
}

// Bounds of what Each holds in memory.
const (
	stepRows  = 1024
	stepBytes = 4 << 20
)

// Each visits the rows from lo on and before hi. Unlike a scan, it lets visit write, and keep its arguments.
func (k *Keyspace) Each(lo, hi []byte, visit func(key, value []byte)) {
	for more := true; more; k.Pause() {
		var rows [][2][]byte
		size := 0
		more = false
		k.Rows.Scan(lo, hi, func(key, value []byte) bool {
			rows, size = append(rows, [2][]byte{bytes.Clone(key), bytes.Clone(value)}), size+len(key)+len(value)
			more = len(rows) == stepRows || size >= stepBytes
			return !more
		})
		for _, r := range rows {
			lo = Next(r[0])
			visit(r[0], r[1])
		}
	}
}

// Clear deletes the rows from lo on and before hi.
func (k *Keyspace) Clear(lo, hi []byte) { k.Each(lo, hi, func(key, _ []byte) { k.Rows.Delete(key) }) }

// Mender is a state machine that can do without some of its rows.
type Mender interface {
	// Guess yields values that rows of other keyspaces may have had, given the rows of one. Only a digest can confirm them.
	Guess(rows machine.Rows, yield func(value []byte))
	// Mend makes the rows consistent again.
	Mend(*Keyspace) Mended
}

// Mended is a keyspace on which the operations that the logs have after the damaged state are repeated.
type Mended interface {
	// Repeat calls execute, which returns the result, unless the effect of the operation depends on
	// something lost. Then it lists whatever the operation may have changed, and reports false.
	Repeat(rows machine.Rows, call machine.Call, execute func() []byte) (certain bool)
	// Doubt lists that for an operation that may or may not have run.
	Doubt(rows machine.Rows, call machine.Call)
	// Finish follows the last operation. The caller names the items' group and keyspace.
	Finish(rows machine.Rows) []Item
}

// ExpiryGuard is a Mended of a machine.Timed.
type ExpiryGuard interface {
	// BeforeExpire precedes machine.Timed.Expire, and keeps it from deleting what may not have been due.
	BeforeExpire(rows machine.Rows, time int64)
}
