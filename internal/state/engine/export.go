package engine

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"iter"

	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/shape"
	"github.com/tagma-db/tagma/wire"
)

// Entry is one element of an exported state. The entries of two states differ about as
// much as their rows do, and they determine the state root.
type Entry struct {
	Key   []byte
	Kind  EntryKind
	Value []byte
}

// EntryKind says what the value of an Entry is.
type EntryKind uint8

// The kinds of entries.
const (
	// EntrySeparator begins a leaf of a partition's tree. Its value is the level that holds it.
	EntrySeparator EntryKind = iota
	// EntryChanged marks a key in the tree of changes. Its value is the digest and the length
	// that the partition's tree still has for the key, or empty.
	EntryChanged
	// EntryRow has the value of a row.
	EntryRow
	// EntryKinds is the number of kinds.
	EntryKinds
)

// MaxEntryKey bounds the key of an Entry, in bytes.
const MaxEntryKey = shape.MaxKey

// Compare orders entries by key, and then by kind.
func (x *Entry) Compare(y *Entry) int {
	return cmp.Or(bytes.Compare(x.Key, y.Key), cmp.Compare(x.Kind, y.Kind))
}

// Export yields the saved state in ascending order. An entry is valid until the next. Nothing
// may be buffered, and the caller checks Err afterwards.
func (e *Engine) Export(yield func(Entry) bool) {
	x := &exporter{backend: e.backend, values: e.backend.NewReader(), changes: packed.Cursor{Nodes: e.backend}, yield: yield}
	defer x.values.Close()
	x.changes.Seek(e.saved.changes, nil, false)
	for _, p := range e.saved.partitions {
		more, err := packed.Outline(e.backend, p.tree, x.treeRow, x.separator)
		if check(e.backend, err); !more {
			return
		}
	}
	x.changesBefore(rowEnd)
	check(e.backend, x.changes.Err)
}

// exporter merges the tree of changes into the outlines of the partitions.
type exporter struct {
	backend rowstore.Backend
	values  rowstore.Reader
	changes packed.Cursor
	yield   func(Entry) bool
}

func (x *exporter) separator(key []byte, level uint8) bool {
	return x.changesBefore(key) && x.yield(Entry{key, EntrySeparator, []byte{level}})
}

func (x *exporter) treeRow(r packed.Row) bool {
	if !x.changesBefore(r.Key) {
		return false
	}
	if bytes.Equal(x.changes.Key(), r.Key) {
		return x.change(binary.BigEndian.AppendUint64(r.Value[:], r.Length))
	}
	return x.row(r.Key)
}

func (x *exporter) changesBefore(key []byte) (more bool) {
	for more = true; more && x.changes.Key() != nil && bytes.Compare(x.changes.Key(), key) < 0; {
		more = x.change(nil)
	}
	return more
}

func (x *exporter) change(replaced []byte) bool {
	key := x.changes.Key()
	more := x.yield(Entry{key, EntryChanged, replaced}) && (x.changes.Length() == packed.Deleted || x.row(key))
	x.changes.Step(false)
	return more
}

func (x *exporter) row(key []byte) bool {
	value, ok := x.values.Get(key)
	if !ok {
		x.backend.Fail(ErrMismatch)
	}
	return ok && x.yield(Entry{key, EntryRow, value})
}

const (
	loadBatchBytes = 1 << 20
	// maxChangesBytes bounds the memory for a tree of changes, far above what fits between two boundaries.
	maxChangesBytes = 1 << 30
	changedRowBytes = 64 // besides its key
)

var errEntries = fmt.Errorf("%w: the entries are no exported state", rowstore.ErrCorrupt)

// Load fills an empty store with exported entries, as the state after a slot, and returns its
// root. The entries need not be trusted: the caller compares the root with a certificate.
func (e *Engine) Load(seq uint64, record []byte, entries iter.Seq[Entry]) (wire.Digest, error) {
	l := &loader{backend: e.backend, tree: packed.Assembler{Editor: &e.builder.editor}, batch: e.backend.NewBatch(0)}
	editor := l.tree.Editor
	for x := range entries {
		if !l.take(x) {
			editor.Err = cmp.Or(editor.Err, errEntries)
		}
		if editor.Err != nil {
			break
		}
	}
	l.endPartition()
	l.batch.Commit()
	t := trees{editor.Build(l.changes), l.partitions}
	if editor.Err != nil {
		return wire.Digest{}, editor.Err
	}
	e.builder.trees = t
	e.reset(seq, record, Installed)
	return (&Head{record, t.changes.Root(), t.partitions}).Root(), e.Err()
}

// loader is the inverse of exporter.
type loader struct {
	backend      rowstore.Backend
	last         Entry // without its value
	tree         packed.Assembler
	partitions   forest
	changes      []packed.Row
	changesBytes int
	batch        rowstore.Batch
	batchBytes   int
}

// take reports whether the entry may follow the last.
func (l *loader) take(x Entry) bool {
	if len(x.Key) == 0 || len(x.Key) > MaxEntryKey || x.Key[0] != SpaceRows || x.Compare(&l.last) <= 0 {
		return false
	}
	if l.last.Key != nil && partitionOf(x.Key) != partitionOf(l.last.Key) {
		l.endPartition()
	}
	key, changed := bytes.Clone(x.Key), l.last.Kind == EntryChanged && bytes.Equal(l.last.Key, x.Key)
	l.last = Entry{Key: key, Kind: x.Kind}
	switch {
	case x.Kind == EntrySeparator && len(x.Value) == 1:
		l.tree.Separate(key, x.Value[0])
	case x.Kind == EntryChanged && (len(x.Value) == 0 || len(x.Value) == sha256.Size+8):
		if len(x.Value) > 0 {
			l.tree.Add(packed.Row{Key: key, Value: wire.Digest(x.Value), Length: binary.BigEndian.Uint64(x.Value[sha256.Size:])})
		}
		l.changes, l.changesBytes = append(l.changes, packed.Row{Key: key, Length: packed.Deleted}), l.changesBytes+changedRowBytes+len(key)
	case x.Kind == EntryRow:
		if row := (packed.Row{Key: key, Value: sha256.Sum256(x.Value), Length: uint64(len(x.Value))}); changed {
			l.changes[len(l.changes)-1] = row
		} else {
			l.tree.Add(row)
		}
		l.set(key, x.Value)
	default:
		return false
	}
	return l.changesBytes <= maxChangesBytes
}

func (l *loader) set(key, value []byte) {
	l.batch.Set(key, value)
	if l.batchBytes += len(key) + len(value); l.batchBytes >= loadBatchBytes {
		l.batch.Commit()
		l.batch, l.batchBytes = l.backend.NewBatch(0), 0
	}
}

func (l *loader) endPartition() {
	if root := l.tree.Finish(); root.Rows > 0 {
		l.partitions = append(l.partitions, partition{partitionOf(l.last.Key), root})
	}
}
