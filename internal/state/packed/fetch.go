package packed

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/shape"
)

// TopLevel names the root of a tree, whatever its level.
const TopLevel = shape.MaxLevel + 1

// Locate returns the subtree at a level whose range contains key.
func Locate(nodes rowstore.Nodes, r Ref, level uint8, key []byte) (Ref, error) {
	var n node
	for r.Level > level && r.Rows > 0 {
		if err := n.load(nodes, r, nil); err != nil {
			return Ref{}, err
		}
		r = n.child(n.search(key))
	}
	return r, nil
}

// Encode returns package merkle's wire encoding of the node that Locate finds, or nil
// for the empty tree.
func Encode(nodes rowstore.Nodes, root Ref, level uint8, key []byte) ([]byte, error) {
	r, err := Locate(nodes, root, level, key)
	if err != nil || r.Rows == 0 {
		return nil, err
	}
	var u unpacked
	if err := u.read(nodes, r, nil); err != nil {
		return nil, err
	}
	return encode(r.Level, u.entries, len(u.raw)), nil
}

func encode(level uint8, entries []entry, sizeHint int) []byte {
	w := wire.Writer{B: shape.NodeHeader(make([]byte, 0, sizeHint), level, len(entries))}
	var last []byte
	for i, e := range entries {
		if level == 0 {
			shared := shape.Shared(last, e.key)
			w.U16(uint16(shared))
			w.Bytes(e.key[shared:])
		} else if i > 0 {
			w.Bytes(e.key)
		}
		w.Raw(e.Digest[:])
		w.U64(e.Rows)
		last = e.key
	}
	return w.B
}

// decode parses a wire encoding. It returns no entries unless raw is the one canonical
// encoding of a node.
func decode(raw []byte) (level uint8, entries []entry) {
	r := wire.NewReader(raw)
	r.Raw(len(shape.Magic) + 1)
	level = r.U8()
	entries = make([]entry, r.Count(shape.MaxEntries, shape.EntrySize-4))
	var last []byte
	for i, sum := 0, 0; i < len(entries); i++ {
		e := &entries[i]
		if level == 0 {
			shared := int(r.U16())
			e.key = slices.Concat(last[:min(shared, len(last))], r.Bytes(shape.MaxKey-shared))
			if shared != shape.Shared(last, e.key) {
				return 0, nil
			}
		} else if i > 0 {
			e.key = bytes.Clone(r.Bytes(shape.MaxKey))
		}
		e.Digest, e.Rows, last = r.Digest(), r.U64(), e.key
		if sum += shape.EntrySize + len(e.key); shape.Full(len(entries), sum) || e.Rows >= numberMask && (level > 0 || e.Rows != Deleted) {
			return 0, nil
		}
	}
	if r.Done() != nil || level > shape.MaxLevel || len(entries) <= firstKeyed(level) || !ascending(level, entries) ||
		!bytes.HasPrefix(raw, shape.NodeHeader(nil, level, len(entries))) {
		return 0, nil
	}
	return level, entries
}

// Want is a node that a Fetch lacks, and its position in the tree.
type Want struct {
	Digest wire.Digest
	Level  uint8
	Lo, hi []byte // bounds of its keys; nil is no bound

	parent *incomplete // nil for the root
	index  int
}

// fits reports whether a node agrees with what its parent says about it.
func (w *Want) fits(r Ref, entries []entry) bool {
	inner := firstKeyed(r.Level)
	return w.parent == nil || r.Level == w.Level && r.Rows == w.parent.entries[w.index].Rows && len(entries) >= shape.MinEntries &&
		bytes.Compare(entries[inner].key, w.Lo) >= inner && (w.hi == nil || bytes.Compare(entries[len(entries)-1].key, w.hi) < 0)
}

// incomplete is a verified inner node that waits for the addresses of its children.
type incomplete struct {
	Want
	entries  []entry
	children []*incomplete // like entries; nil unless the child is one too
	missing  int
	advanced bool // a node below it has been stored
}

// Fetch rebuilds the tree of a trusted root from wire encodings that are not trusted.
// Nodes are verified from the top down and stored from the bottom up. Low nodes are
// requested first, so at most 48 × Window nodes wait on each level.
type Fetch struct {
	Editor *Editor
	Window int // nodes requested at a time
	// Local is a trusted tree whose subtrees are reused where they match.
	Local Ref
	// Damaged is like Local, but some of its nodes may be unreadable.
	Damaged Ref
	// Draft is like Local, but comes from SaveDraft.
	Draft Ref
	// Source is tried for a node's encoding before the node is requested. It may be nil.
	Source func(Want) []byte
	// Rebuild is tried after Source. It may be nil.
	Rebuild func(Want) []byte

	// Wanted are the nodes to request, oldest first. When none is left after Fill has
	// finished, Tree is the result.
	Wanted []Want
	Tree   Ref
	// Rows is the number of rows in the tree, once its root is known.
	Rows uint64
	// Leaves counts those that were stored. The caller may reset it.
	Leaves Tally

	root   *incomplete
	queued [TopLevel + 1][]Want // by level, the next one last
}

// Tally is the size of some leaves.
type Tally struct {
	Rows       uint64
	Bytes      uint64 // of their keys, digests and lengths
	ValueBytes uint64 // of the values for which those stand
}

func (t *Tally) count(rows []entry) {
	t.Rows, t.Bytes = t.Rows+uint64(len(rows)), t.Bytes+uint64(weight(0, rows))
	for i := range rows {
		if rows[i].Rows != Deleted {
			t.ValueBytes += rows[i].Rows
		}
	}
}

// Start sets the root to fetch.
func (f *Fetch) Start(root wire.Digest) {
	if root != shape.EmptyRoot {
		f.need(Want{Digest: root, Level: TopLevel})
	}
}

func (f *Fetch) need(w Want) {
	for _, tree := range [...]Ref{f.Draft, f.Local} {
		if r := f.locate(tree, w.Level, w.Lo); r.Rows > 0 && r.Digest == w.Digest && !r.Digest.IsZero() {
			f.resolve(w, r)
			return
		}
	}
	f.queued[w.Level] = append(f.queued[w.Level], w)
}

func (f *Fetch) locate(tree Ref, level uint8, key []byte) (r Ref) {
	if e := f.Editor; e.Err == nil {
		r, e.Err = Locate(e.Nodes, tree, level, key)
	}
	return r
}

// Fill refills Wanted and reports whether it finished. Each node that it considers takes
// one from budget.
func (f *Fetch) Fill(budget *int) bool {
	for ; len(f.Wanted) < f.Window; *budget-- {
		level := slices.IndexFunc(f.queued[:], func(list []Want) bool { return len(list) > 0 })
		if level < 0 || *budget <= 0 {
			return level < 0
		}
		last := len(f.queued[level]) - 1
		w := f.queued[level][last]
		f.queued[level] = f.queued[level][:last]
		supplies := func(source func(Want) []byte) bool { return source != nil && f.accept(w, source(w)) }
		if !f.reuseIntact(w, budget) && !supplies(f.Source) && !supplies(f.Rebuild) {
			f.Wanted = append(f.Wanted, w)
		}
	}
	return true
}

// Take reports whether raw is the wanted node with the given digest. If not, nothing changes.
func (f *Fetch) Take(digest wire.Digest, raw []byte) bool {
	i := slices.IndexFunc(f.Wanted, func(w Want) bool { return w.Digest == digest })
	if i < 0 || !f.accept(f.Wanted[i], raw) {
		return false
	}
	f.Wanted = slices.Delete(f.Wanted, i, i+1)
	return true
}

func (f *Fetch) accept(w Want, raw []byte) bool {
	level, entries := decode(raw)
	if entries == nil {
		return false
	}
	r := f.Editor.packer.pack(level, entries, nil)
	if r.Digest != w.Digest || !w.fits(r, entries) {
		return false
	}
	if level == 0 {
		f.Leaves.count(entries)
		f.store(w, r)
		return true
	}
	w.Level, entries[0].key = level, w.Lo
	parent, hi := &incomplete{Want: w, entries: entries, children: make([]*incomplete, len(entries)), missing: len(entries)}, w.hi
	if w.parent == nil {
		f.root, f.Rows = parent, r.Rows
	} else {
		w.parent.children[w.index] = parent
	}
	for i, e := range slices.Backward(entries) {
		f.need(Want{e.Digest, level - 1, e.key, hi, parent, i})
		hi = e.key
	}
	return true
}

// store appends the node that was packed last.
func (f *Fetch) store(w Want, r Ref) {
	for p := w.parent; p != nil && !p.advanced; p = p.parent {
		p.advanced = true
	}
	f.resolve(w, f.Editor.store(r, f.Editor.packer.raw, nil))
}

func (f *Fetch) resolve(w Want, r Ref) {
	p := w.parent
	if p == nil {
		f.Tree, f.Rows = r, r.Rows
		return
	}
	p.entries[w.index].Address, p.children[w.index] = r.Address, nil
	if p.missing--; p.missing == 0 {
		f.store(p.Want, f.Editor.packer.pack(p.Level, p.entries, nil))
	}
}
