package contract

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/machine"
)

// maxKeyBytes is the limit of machine.Rows.Set.
const maxKeyBytes = 60 << 10

// store is a draft, or the real rows of a replica.
type store interface {
	Get(key []byte) (value []byte, ok bool)
	Set(key, value []byte)
	Delete(key []byte)
	Scan(lo, hi []byte, yield func(key, value []byte) bool)
	ScanBack(lo, hi []byte, yield func(key, value []byte) bool)
}

// write is one call of Set, Add or Delete.
type write struct {
	row
	deleted bool
}

// loan is a slice that the machine has been given, and what it must still contain.
type loan struct {
	given, original []byte
	row             []byte // the key, if it is the value of Get or First
}

// work is what a replica charges a call for. That decides where a busy batch ends, so it is replicated too.
type work struct {
	gets, scans, scanned, writes int
	bytes                        int // that were read or written
	paid                         int // with machine.Pay
}

func (w work) String() string {
	return fmt.Sprintf("%d gets, %d scans of %d rows and %d writes, with %d bytes; %d paid", w.gets, w.scans, w.scanned, w.writes, w.bytes, w.paid)
}

// guard is the machine.Rows of one call. It records the writes and enforces the rules of that
// interface. It notes a fault and does not panic, because the machine might recover.
type guard struct {
	store  store
	step   *step
	stack  func() string
	strict bool // a slice is overwritten as soon as it is no longer valid
	// lenient allows what a replica's rows tolerate: to write during a scan, to keep a slice
	// from Get or First, and to edit such a value in place before its row is written.
	lenient bool

	loans     []loan // from Get and First, since the last write
	scans     int    // under way
	readBytes int
	work      work
	writes    []write // in order
	fault     *Fault  // the first
}

func (g *guard) fail(k kind, format string, args ...any) {
	if g.fault == nil {
		g.fault = k.fault("%s "+format, append([]any{g.step}, args...)...)
	}
}

func (g *guard) lend(b []byte) loan {
	g.readBytes, g.work.bytes = g.readBytes+len(b), g.work.bytes+len(b)
	return loan{given: bytes.Clone(b), original: b}
}

// revoke ends the validity of slices.
func (g *guard) revoke(overwrite bool, loans ...loan) {
	for _, l := range loans {
		if !bytes.Equal(l.given, l.original) {
			g.fail(misuse, "changes the slice %s, which does not belong to it.", quote(l.original))
		}
		if overwrite {
			for i := range l.given {
				l.given[i] ^= 0xa5
			}
		}
	}
}

// Get implements machine.Rows.
func (g *guard) Get(key []byte) ([]byte, bool) {
	value, ok := g.store.Get(key)
	g.work.gets++
	l := g.lend(value)
	l.row = bytes.Clone(key)
	g.loans = append(g.loans, l)
	return l.given, ok
}

// First implements machine.Rows.
func (g *guard) First(prefix []byte, rest int) (key, value []byte, ok bool) {
	key, value, ok = machine.FirstOf(g, prefix, rest)
	k, v := g.lend(key), g.lend(value)
	v.row = key
	g.loans = append(g.loans, k, v)
	return k.given, v.given, ok
}

// Scan implements machine.Rows.
func (g *guard) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	g.store.Scan(lo, hi, g.visitor(yield))
}

// ScanBack implements machine.Rows.
func (g *guard) ScanBack(lo, hi []byte, yield func(key, value []byte) bool) {
	g.store.ScanBack(lo, hi, g.visitor(yield))
}

func (g *guard) visitor(yield func(key, value []byte) bool) func(key, value []byte) bool {
	g.work.scans++
	return func(key, value []byte) bool {
		if string(key) == clockKey {
			return true
		}
		k, v := g.lend(key), g.lend(value)
		g.work.scanned++
		g.scans++
		defer func() { g.scans-- }()
		more := yield(k.given, v.given)
		g.revoke(g.strict, k, v)
		return more
	}
}

// Set implements machine.Rows.
func (g *guard) Set(key, value []byte) {
	g.write(write{row: row{bytes.Clone(key), append([]byte{}, value...)}})
}

// Add implements machine.Rows.
func (g *guard) Add(key, value []byte) {
	if _, exists := g.store.Get(key); exists && g.step.writes {
		g.fail(misuse, "calls Add for the row %s, which exists.", quote(key))
	}
	g.Set(key, value)
}

// Delete implements machine.Rows.
func (g *guard) Delete(key []byte) { g.write(write{row{key: bytes.Clone(key)}, true}) }

func (g *guard) write(w write) {
	switch {
	case !g.step.writes:
		g.fail(writing(g.step.name), "writes the row %s.", quote(w.key))
		return
	case g.scans > 0 && !g.lenient:
		g.fail(misuse, "writes the row %s during a scan.", quote(w.key))
		return
	case len(w.key) > maxKeyBytes && !w.deleted:
		g.fail(misuse, "writes a key of %d bytes. More than %d stop every replica.", len(w.key), maxKeyBytes)
		return
	}
	if g.lenient {
		g.loans = slices.DeleteFunc(g.loans, func(l loan) bool { return bytes.Equal(l.given, l.original) || bytes.Equal(l.row, w.key) })
	} else {
		g.revoke(g.strict, g.loans...)
		g.loans = g.loans[:0]
	}
	g.writes = append(g.writes, w)
	g.work.writes, g.work.bytes = g.work.writes+1, g.work.bytes+len(w.key)+len(w.value)
	if w.deleted {
		g.store.Delete(w.key)
	} else {
		g.store.Set(w.key, w.value)
	}
}

// Pay implements machine.Payer.
func (g *guard) Pay(rows int) { g.work.paid += rows }

// Protocol serves machine.ProtocolOf.
func (g *guard) Protocol() int { return g.step.call.Protocol }

// MachineVersion serves machine.MachineVersionOf.
func (g *guard) MachineVersion() int { return g.step.call.MachineVersion }

// Recovered takes a panic of the machine. Package service calls it for one that it turns into an error.
func (g *guard) Recovered(value any) { g.fail(panicked, "panics: %v\n%s", value, g.stack()) }

// Failed takes an error that package service hides from the caller. It does not harm a cluster.
func (g *guard) Failed(handler string, cause error) {
	if !g.lenient {
		g.fail(failedHandler, "fails in the handler of %q: %v", handler, cause)
	}
}
