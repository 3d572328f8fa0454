package engine

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/shape"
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
	// EntryDigest takes the place of an EntryRow whose value is not at hand. It has that value's
	// SHA-256 and length, which is all that the state root needs.
	EntryDigest
	// EntryKinds is the number of kinds.
	EntryKinds
)

// MaxEntryKey bounds the key of an Entry, in bytes.
const MaxEntryKey = shape.MaxKey

// Compare orders entries by key, and then by kind. A row and its digest are equal.
func (x *Entry) Compare(y *Entry) int {
	return cmp.Or(bytes.Compare(x.Key, y.Key), cmp.Compare(min(x.Kind, EntryRow), min(y.Kind, EntryRow)))
}

// WithoutValue returns the EntryDigest of a row, and any other entry as it is.
func (x *Entry) WithoutValue() Entry {
	if x.Kind != EntryRow {
		return *x
	}
	return digestEntry(packed.Row{Key: x.Key, Value: sha256.Sum256(x.Value), Length: uint64(len(x.Value))})
}

// Length returns that of the entry's value, or of the value for which an EntryDigest stands.
func (x *Entry) Length() uint64 {
	if x.Kind == EntryDigest && len(x.Value) == digestBytes {
		return x.treeRow().Length
	}
	return uint64(len(x.Value))
}

// digestBytes is the size of a value's digest and length in an entry.
const digestBytes = sha256.Size + 8

func digestEntry(r packed.Row) Entry {
	return Entry{r.Key, EntryDigest, binary.BigEndian.AppendUint64(r.Value[:], r.Length)}
}

// treeRow decodes a value of digestBytes.
func (x *Entry) treeRow() packed.Row {
	return packed.Row{Key: x.Key, Value: wire.Digest(x.Value), Length: binary.BigEndian.Uint64(x.Value[sha256.Size:])}
}

// Export yields the saved state in ascending order, with an EntryDigest for each row that the
// store lacks. An entry is valid until the next. Nothing may be buffered, and the caller checks
// Err afterwards.
func (e *Engine) Export(yield func(Entry) bool) {
	c := e.CompareWith(Trees{})
	defer c.Close()
	for c.Next() {
		if !c.ReadValue() || !yield(*c.New) {
			return
		}
	}
}

// Trees names the trees of a state. The zero value is the empty state.
type Trees struct{ trees trees }

// DecodeTrees is the inverse of Trees.Encode.
func DecodeTrees(raw []byte) (Trees, error) {
	t, _, err := decodeTrees(raw)
	return Trees{t}, err
}

// Encode returns the digests and addresses of the roots.
func (t Trees) Encode() []byte { return t.trees.encode(true) }

// Rows returns the number of rows in all the trees.
func (t Trees) Rows() (rows uint64) {
	for _, root := range t.trees.roots() {
		rows += root.Rows
	}
	return rows
}

// Trees returns the saved ones. They stay readable until the store's segments are cleaned.
func (e *Engine) Trees() Trees { return Trees{e.saved} }

// CopyTrees returns a copy of the saved trees.
func (e *Engine) CopyTrees(to *packed.Copier) (_ Trees, err error) {
	t := trees{e.saved.changes, slices.Clone(e.saved.partitions)}
	for _, root := range t.roots() {
		if *root, err = to.Copy(e.backend, *root); err != nil {
			return Trees{}, err
		}
	}
	return Trees{t}, nil
}

// Adopt makes trees that the store can read those of the state after a slot, and returns its root.
// They must have been hashed before, because an Import of the same Owner trusts them. Rows may be absent.
func (e *Engine) Adopt(seq uint64, record []byte, t Trees) wire.Digest {
	e.builder.replace(t.trees)
	e.resume = &resumePoint{bases: unknownRows()}
	e.reset(seq, record, Installed)
	return t.trees.head(record).Root()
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
// An EntryDigest enters only the trees. Without any, that comparison proves as much as Verify does.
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
	return e.Adopt(seq, record, Trees{t}), e.Err()
}

// loader is the inverse of Export.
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
	l.last, x.Key = Entry{Key: key, Kind: x.Kind}, key
	switch {
	case x.Kind == EntrySeparator && len(x.Value) == 1:
		l.tree.Separate(key, x.Value[0])
	case x.Kind == EntryChanged && (len(x.Value) == 0 || len(x.Value) == digestBytes):
		if len(x.Value) > 0 {
			l.tree.Add(x.treeRow())
		}
		l.changes, l.changesBytes = append(l.changes, packed.Row{Key: key, Length: packed.Deleted}), l.changesBytes+changedRowBytes+len(key)
	case x.Kind == EntryRow:
		l.addRow(packed.Row{Key: key, Value: sha256.Sum256(x.Value), Length: uint64(len(x.Value))}, changed)
		l.set(key, x.Value)
	case x.Kind == EntryDigest && len(x.Value) == digestBytes && x.Length() <= 1<<32-1:
		l.addRow(x.treeRow(), changed)
	default:
		return false
	}
	return l.changesBytes <= maxChangesBytes
}

// addRow puts a row into the tree of changes, where it follows its EntryChanged, or into its partition's.
func (l *loader) addRow(row packed.Row, changed bool) {
	if changed {
		l.changes[len(l.changes)-1] = row
	} else {
		l.tree.Add(row)
	}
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
