package series

import (
	"io"
)

// Store holds the objects of one series. Their names have the form PREFIX/NAME, and an object
// never changes. The error for a missing object is fs.ErrNotExist. It is safe for concurrent use.
type Store interface {
	// Path returns what users call an object, a prefix or, given "", the store.
	Path(name string) string
	// List returns the names within a prefix or, given "", the prefixes and any foreign objects.
	List(prefix string) ([]string, error)
	// Size returns that of an object in bytes.
	Size(name string) (int64, error)
	Open(name string) (io.ReadCloser, error)
	// Lock keeps other writers out, and discards what an interrupted one has staged. It first
	// creates the store and the given prefixes, where those need creating.
	Lock(prefixes ...string) (Locked, error)
}

// Locked changes a Store.
type Locked interface {
	// Stage writes an object that has no name yet. It is safe for concurrent use.
	Stage(fill func(io.Writer) error) (Staged, error)
	// Publish names staged objects within a prefix, in place of any that have those names. Each
	// appears atomically, and all are durable when it returns.
	Publish(prefix string, objects map[string]Staged) error
	// Delete removes objects and whole prefixes in order, each atomically, and needs no free space.
	// It removes nothing while a crash could bring back a prefix that was removed earlier.
	// It must not follow Stage.
	Delete(names ...string) error
	// Close discards what was not published, and releases the lock.
	Close() error
}

// Staged identifies an object to the Locked that has staged it.
type Staged string
