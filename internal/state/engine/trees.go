package engine

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"sort"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/merkle"
	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// trees authenticate the rows after one slot.
//
// Changes enter the partitions' trees only at a boundary, a slot that the order itself
// selects. Their shapes therefore do not depend on which other checkpoints a replica took.
type trees struct {
	changes    packed.Ref // rows written or deleted since the last boundary
	partitions forest     // as of that boundary
}

// forest is the non-empty partitions in ascending order.
type forest []partition

type partition struct {
	number uint16
	tree   packed.Ref
}

// ChangesTree names the tree of changes; other trees have their partition's number.
const ChangesTree = 1<<16 - 1

func (f forest) search(number uint16) (int, bool) {
	return sort.Find(len(f), func(i int) int { return int(number) - int(f[i].number) })
}

func (t *trees) tree(name uint16) packed.Ref {
	if name == ChangesTree {
		return t.changes
	}
	if i, ok := t.partitions.search(name); ok {
		return t.partitions[i].tree
	}
	return packed.Ref{}
}

// set replaces a tree, unless the new one is empty. Nothing may share the partitions.
func (t *trees) set(name uint16, root packed.Ref) {
	switch i, found := t.partitions.search(name); {
	case root.Rows == 0:
	case name == ChangesTree:
		t.changes = root
	case found:
		t.partitions[i].tree = root
	default:
		t.partitions = slices.Insert(t.partitions, i, partition{name, root})
	}
}

func (t *trees) head(record []byte) *Head { return &Head{record, t.changes.Root(), t.partitions} }

// roots returns pointers to all roots, that of the changes first.
func (t *trees) roots() []*packed.Ref {
	roots := []*packed.Ref{&t.changes}
	for i := range t.partitions {
		roots = append(roots, &t.partitions[i].tree)
	}
	return roots
}

// The stored trees begin with treesMagic, which the first layout's decoder rejects.
var treesMagic = bytes.Repeat([]byte{0xff}, 10)

// encode returns the stored form; native says that addresses refer to segment files.
func (t *trees) encode(native bool) []byte {
	w := wire.Writer{B: bytes.Clone(treesMagic)}
	w.Bool(native)
	t.partitions.encode(&w)
	w.Raw(t.changes.Digest[:])
	for _, r := range t.roots() {
		w.U8(r.Level)
		w.U64(r.Rows)
		w.B = r.Address.Append(w.B)
	}
	return w.B
}

func decodeTrees(raw []byte) (t trees, native bool, err error) {
	r := wire.NewReader(raw)
	if !bytes.Equal(r.Raw(len(treesMagic)), treesMagic) {
		r.Fail()
	}
	native, t.partitions, t.changes.Digest = r.Bool(), decodeForest(&r), r.Digest()
	for _, root := range t.roots() {
		root.Level, root.Rows = r.U8(), r.U64()
		if address := r.Raw(rowstore.AddressSize); address != nil {
			root.Address = rowstore.ReadAddress(address)
		}
		if root.Rows == 0 && (root != &t.changes || *root != packed.Ref{}) {
			r.Fail()
		}
	}
	return t, native, r.Done()
}

// encode writes the number and digest of each partition.
func (f forest) encode(w *wire.Writer) {
	w.U16(uint16(len(f)))
	for _, p := range f {
		w.U16(p.number)
		w.Raw(p.tree.Digest[:])
	}
}

func decodeForest(r *wire.Reader) forest {
	f := make(forest, r.Count(1<<partitionBits, 2+sha256.Size))
	for i := range f {
		f[i] = partition{r.U16(), packed.Ref{Digest: r.Digest()}}
		if i > 0 && f[i-1].number >= f[i].number || f[i].number >= 1<<partitionBits {
			r.Fail()
		}
	}
	return f
}

// maxRecord bounds the group's record.
const maxRecord = 256

// Head is what a state root is computed from.
type Head struct {
	Record     []byte // the group's record
	changes    wire.Digest
	partitions forest // only numbers and digests count
}

// Root returns the state root.
func (h *Head) Root() wire.Digest { return h.list().Root() }

// ProveRecord returns the path from the record to the state root.
func (h *Head) ProveRecord() []byte { return h.list().Prove(0) }

func (h *Head) list() merkle.List {
	list := merkle.List{{Name: []byte("group"), Digest: sha256.Sum256(h.Record)}, {Name: []byte("changes"), Digest: h.changes}}
	for _, p := range h.partitions {
		list = append(list, merkle.Item{Name: binary.BigEndian.AppendUint16(nil, p.number), Digest: p.tree.Digest})
	}
	return list
}

// Encode returns the wire encoding.
func (h *Head) Encode() []byte {
	var w wire.Writer
	w.Bytes(h.Record)
	w.Raw(h.changes[:])
	h.partitions.encode(&w)
	return w.B
}

// DecodeHead parses the wire encoding, which the result aliases.
func DecodeHead(raw []byte) (*Head, error) {
	r := wire.NewReader(raw)
	h := &Head{r.Bytes(maxRecord), r.Digest(), decodeForest(&r)}
	return h, r.Done()
}
