package keyscan

import "iter"

// Hint announces a lookup, so that a replica can wait for the disk reads of many at once. No result depends on it.
type Hint struct {
	// Prefix and Rest are the arguments of machine.Rows.First.
	Prefix []byte
	Rest   int
	// Value says that the value is needed, and not only the key and the length.
	Value bool
	// Then, if it is not nil, is given the key that was found, and returns that of another row to read, or nil.
	// It runs on any goroutine.
	Then func(key []byte) []byte
}

// Hinter knows the lookups of a machine's operations.
type Hinter interface {
	// Hints appends those that an operation is likely to make. The operation may be malformed.
	Hints(to []Hint, op []byte) []Hint
}

// ReadAheader is rows that take hints during an operation. They cost nothing.
type ReadAheader interface {
	ReadAhead(hints iter.Seq[Hint])
}
