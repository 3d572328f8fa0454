package series

import (
	"errors"
	"io"
)

var (
	// ErrInaccessible is within an error that says nothing about a backup's integrity: its store cannot
	// be reached, or a credential or identity is wrong. A Store that has returned it goes on doing so,
	// unless it was within a ReadError.
	ErrInaccessible = errors.New("the backup is inaccessible")
	// ErrLockLost is within the error of a Locked whose lock has expired or been removed.
	ErrLockLost = errors.New("the lock was lost")
)

// ReadError says that a Store which otherwise works does not return one object. The object may be intact,
// so this is an ErrInaccessible. Callers that can do without the object tell the two apart with StoreFailed.
type ReadError struct {
	Reason   string // follows the object's path in a sentence
	Withheld bool   // the store refuses on purpose, as for an archived object, which is no damage
}

func (e *ReadError) Error() string { return e.Reason }
func (e *ReadError) Unwrap() error { return ErrInaccessible }

// StoreFailed reports whether an error concerns the whole store, so that no command can go on.
func StoreFailed(err error) bool {
	return errors.Is(err, ErrInaccessible) && !errors.As(err, new(*ReadError))
}

// Withheld reports whether the error of one object is a ReadError that is no damage.
func Withheld(err error) bool {
	read, ok := errors.AsType[*ReadError](err)
	return ok && read.Withheld
}

// Store holds the objects of one series. Their names have the form PREFIX/NAME, and no object
// but the ledger and the succession changes. The error for a missing object is fs.ErrNotExist. It is safe for concurrent use.
type Store interface {
	// Path returns what users call an object, a prefix or, given "", the store.
	Path(name string) string
	// List returns the names within a prefix or, given "", the prefixes and any foreign objects.
	// It leaves out those that start with a dot.
	List(prefix string) ([]string, error)
	// Size returns that of an object in bytes. For one that is known to be archived, it also returns a ReadError.
	Size(name string) (int64, error)
	// Open reads an object from one offset up to another, which is at most what Size has returned.
	Open(name string, from, to int64) (io.ReadCloser, error)
	// KeepsDeleted reports whether deleted objects go on taking space, as in a versioned bucket.
	KeepsDeleted() bool
	// Lock keeps other writers out, and discards what an interrupted one has staged. It first
	// creates the store and the given prefixes, where those need creating.
	Lock(prefixes ...string) (Locked, error)
}

// Locked changes a Store. Publish and Delete begin only while Confirm would succeed.
type Locked interface {
	// Stage writes an object that has no name yet. It is safe for concurrent use.
	Stage(fill func(io.Writer) error) (Staged, error)
	// Publish names staged objects within a prefix, in place of any that have those names. Each
	// appears atomically, and all are durable when it returns.
	Publish(prefix string, objects map[string]Staged) error
	// Delete removes objects and whole prefixes in order, each atomically, and needs no free space.
	// It removes nothing while a crash could bring back a prefix that was removed earlier.
	// It discards what is staged.
	Delete(names ...string) error
	// Confirm fails unless no other writer has had the lock since it was taken.
	Confirm() error
	// Close discards what was not published, and releases the lock.
	Close() error
}

// Staged identifies an object to the Locked that has staged it.
type Staged string
