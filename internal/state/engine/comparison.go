package engine

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// Comparison walks the entries in which the exports of two states differ, in ascending order.
// It reads both trees of changes, but no subtree that the states share and those leave alone.
type Comparison struct {
	// Old and New are the current entry in each state, or nil where it is absent. A row is an
	// EntryDigest. They are valid until the next call of Next.
	Old, New *Entry
	// Same says that both are equal.
	Same bool

	backend  rowstore.Backend
	old, new exporter
	sameFrom []byte          // see IncludeFrom
	key      []byte          // of the current entry
	rowIsDue bool            // the current entry is an EntryChanged
	values   rowstore.Reader // nil before ReadValue
}

// CompareWith compares earlier trees of the same store with the saved ones. The caller checks Err afterwards.
func (e *Engine) CompareWith(earlier Trees) *Comparison {
	return &Comparison{backend: e.backend, old: newExporter(e.backend, earlier.trees), new: newExporter(e.backend, e.saved), sameFrom: rowEnd}
}

// IncludeFrom has the walk visit equal entries too, from a key on. It precedes Next.
func (c *Comparison) IncludeFrom(key []byte) { c.sameFrom = key }

// StopIncluding undoes IncludeFrom for the rest of the walk.
func (c *Comparison) StopIncluding() { c.sameFrom = rowEnd }

// Next moves to the next entry, and reports whether there is one.
func (c *Comparison) Next() bool {
	for c.step() {
		if c.Old == nil && c.New == nil {
			continue
		}
		c.Same = c.Old != nil && c.New != nil && bytes.Equal(c.Old.Value, c.New.Value)
		if !c.Same || bytes.Compare(c.key, c.sameFrom) >= 0 {
			return true
		}
	}
	return false
}

func lowerKey(a, b []byte) []byte {
	if bytes.Compare(a, b) <= 0 {
		return a
	}
	return b
}

// step passes or opens the lowest element of either state. It may find no entry.
func (c *Comparison) step() (more bool) {
	c.Old, c.New = nil, nil
	if c.rowIsDue {
		c.Old, c.New, c.rowIsDue = c.old.takeRow(c.key), c.new.takeRow(c.key), false
		return true
	}
	changed := lowerKey(c.old.nextChange(), c.new.nextChange())
	a, b := c.old.outline.Current(), c.new.outline.Current()
	c.key = append(c.key[:0], lowerKey(changed, lowerKey(a.Key, b.Key))...)
	opensOld, opensNew := c.old.at(packed.ElementSubtree, c.key), c.new.at(packed.ElementSubtree, c.key)
	switch {
	case bytes.Equal(c.key, rowEnd) || c.backend.Err() != nil:
		return false
	case c.old.at(packed.ElementSeparator, c.key) || c.new.at(packed.ElementSeparator, c.key):
		c.Old, c.New = c.old.takeSeparator(c.key), c.new.takeSeparator(c.key)
	case !opensOld && !opensNew:
		c.Old, c.New, c.rowIsDue = c.old.changeMark(c.key), c.new.changeMark(c.key), true
	case a.Kind == b.Kind && a.Digest == b.Digest && bytes.Compare(c.new.outline.Limit(), lowerKey(changed, c.sameFrom)) <= 0:
		c.old.outline.Pass()
		c.new.outline.Pass()
	case !opensNew || (opensOld && a.Level > b.Level): // the higher one may contain the other
		check(c.backend, c.old.outline.Open())
	default:
		check(c.backend, c.new.outline.Open())
	}
	return true
}

// ReadValue turns New into an EntryRow if it is a row that the store has. It reports false if the
// engine has failed, as it does if the value is not the one that the trees name.
func (c *Comparison) ReadValue() bool {
	if c.New != nil && c.New.Kind == EntryDigest {
		if c.values == nil {
			c.values = c.backend.NewReader()
		}
		if value, ok := c.values.Get(c.key); ok && matches(c.New.treeRow(), value) {
			c.New.Kind, c.New.Value = EntryRow, value
		} else if ok {
			c.backend.Fail(ErrMismatch)
		}
	}
	return c.backend.Err() == nil
}

// Close releases what ReadValue holds.
func (c *Comparison) Close() {
	if c.values != nil {
		c.values.Close()
	}
}

// exporter merges one state's tree of changes into the outlines of its partitions.
type exporter struct {
	backend rowstore.Backend
	outline *packed.Outline
	changes packed.Cursor
	entry   Entry
	value   [digestBytes]byte // of entry
}

func newExporter(backend rowstore.Backend, t trees) exporter {
	x := exporter{backend: backend, outline: packed.NewOutline(backend, rowEnd), changes: packed.Cursor{Nodes: backend}}
	for _, p := range slices.Backward(t.partitions) {
		lo := binary.BigEndian.AppendUint16([]byte{SpaceRows}, p.number<<(16-partitionBits))
		x.outline.Prepend(p.tree, bytes.TrimRight(lo, "\x00")) // partitionOf pads short keys
	}
	x.changes.Seek(t.changes, nil, false)
	return x
}

func (x *exporter) nextChange() []byte {
	if key := x.changes.Key(); key != nil {
		return key
	}
	check(x.backend, x.changes.Err)
	return rowEnd
}

func (x *exporter) at(kind packed.ElementKind, key []byte) bool {
	e := x.outline.Current()
	return e.Kind == kind && bytes.Equal(e.Key, key)
}

func (x *exporter) takeSeparator(key []byte) *Entry {
	if !x.at(packed.ElementSeparator, key) {
		return nil
	}
	x.entry = Entry{key, EntrySeparator, append(x.value[:0], x.outline.Current().Level)}
	x.outline.Pass()
	return &x.entry
}

func (x *exporter) changeMark(key []byte) *Entry {
	if !bytes.Equal(x.changes.Key(), key) {
		return nil
	}
	x.entry = Entry{key, EntryChanged, x.takeTreeRow(key)}
	return &x.entry
}

// takeRow follows changeMark.
func (x *exporter) takeRow(key []byte) *Entry {
	x.entry = Entry{key, EntryDigest, x.takeTreeRow(key)}
	if bytes.Equal(x.changes.Key(), key) {
		if digest, length := x.changes.Digest(), x.changes.Length(); length != packed.Deleted {
			x.entry.Value = x.encode(digest[:], length)
		}
		x.changes.Step(false)
	}
	if x.entry.Value == nil {
		return nil
	}
	return &x.entry
}

// takeTreeRow returns the digest and length that the partition has for a key, or nil.
func (x *exporter) takeTreeRow(key []byte) (value []byte) {
	if x.at(packed.ElementRow, key) {
		e := x.outline.Current()
		value = x.encode(e.Digest[:], e.Rows)
		x.outline.Pass()
	}
	return value
}

func (x *exporter) encode(digest []byte, length uint64) []byte {
	return binary.BigEndian.AppendUint64(append(x.value[:0], digest...), length)
}
