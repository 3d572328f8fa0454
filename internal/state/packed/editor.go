package packed

import (
	"bytes"
	"slices"
	"sort"

	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/shape"
)

// Editor derives new trees from old ones. It belongs to one goroutine at a time. Its
// first error is final, and what it returns afterwards is meaningless.
type Editor struct {
	Nodes rowstore.Nodes
	Err   error
	// Churn counts the bytes of all nodes written or replaced. The caller resets it.
	Churn int64
	// Reaching, unless it is nil, is told the key of a change before a node is read for it.
	Reaching func(key []byte)

	replaced []rowstore.Address // inner nodes, since the last Finish
	packer   packer
	filters  []byte       // scratch
	levels   []*workspace // by level
}

// Finish ends a series of edits and returns the inner nodes that they replaced. It frees
// the workspaces, which are as large as the largest edit and refer to its keys.
func (e *Editor) Finish() (replaced []rowstore.Address) {
	replaced, e.replaced, e.levels, e.Reaching = e.replaced, nil, nil, nil
	return replaced
}

// workspace is the memory for editing one node.
type workspace struct {
	old    unpacked
	edited []entry
}

func (e *Editor) workspace(level uint8) *workspace {
	for len(e.levels) <= int(level) {
		e.levels = append(e.levels, &workspace{})
	}
	return e.levels[level]
}

// open unpacks a node into its level's workspace. It returns nil after an error.
func (e *Editor) open(at entry) *workspace {
	if w := e.workspace(at.Level); e.read(&w.old, at) {
		return w
	}
	return nil
}

func (e *Editor) read(u *unpacked, at entry) bool {
	if e.Err == nil {
		e.Err = u.read(e.Nodes, at.Ref, at.key)
	}
	return e.Err == nil
}

// store appends a node. An inner one is cached, followed by its children's filters.
func (e *Editor) store(r Ref, raw, filters []byte) Ref {
	return e.storeAs(rowstore.Leaves, r, raw, filters)
}

// storeAs is store that appends a leaf to the given stream.
func (e *Editor) storeAs(stream rowstore.Stream, r Ref, raw, filters []byte) Ref {
	if e.Err == nil {
		var cached []byte
		if r.Level > 0 {
			cached, stream = slices.Concat(raw, filters), rowstore.InnerNodes
		}
		r.Address, e.Err = e.Nodes.AppendCached(stream, raw, cached)
		e.Churn += int64(len(raw))
	}
	return r
}

func (e *Editor) replace(r Ref) {
	if e.Churn += int64(r.Address.Size); r.Level > 0 {
		e.replaced = append(e.replaced, r.Address)
	}
}

// Build returns the tree of rows, whose keys strictly ascend. It stores deletions as rows.
func (e *Editor) Build(rows []Row) Ref {
	entries := make([]entry, len(rows))
	for i := range rows {
		entries[i] = rows[i].entry()
	}
	return e.crown(e.split(nil, 0, nil, entries, nil))
}

func (r *Row) entry() entry {
	if len(r.Key) > shape.MaxKey {
		panic("packed: key too long")
	}
	return entry{Ref: Ref{Digest: r.Value, Rows: r.Length}, key: r.Key}
}

// Apply returns the tree after changes, whose keys strictly ascend.
func (e *Editor) Apply(root Ref, changes []Row) Ref {
	if root.Rows == 0 {
		rows, _ := editRows(nil, nil, changes)
		return e.crown(e.split(nil, 0, nil, rows, nil))
	}
	tops, _ := e.apply(nil, entry{Ref: root}, changes)
	return e.crown(tops)
}

// crown puts one root above the nodes of a level, and removes roots with a single child.
func (e *Editor) crown(tops []entry) Ref {
	for len(tops) > 1 {
		tops = e.split(nil, tops[0].Level+1, nil, tops, nil)
	}
	if len(tops) == 0 {
		return Ref{}
	}
	top := tops[0]
	for top.Level > 0 {
		w := e.open(top)
		if w == nil || w.old.count > 1 {
			break
		}
		e.replace(top.Ref)
		top = w.old.entries[0]
	}
	return top.Ref
}

// apply appends to out the nodes that replace at, or at itself if nothing changes.
func (e *Editor) apply(out []entry, at entry, changes []Row) (_ []entry, changed bool) {
	if e.Reaching != nil && len(changes) > 0 {
		e.Reaching(changes[0].Key)
	}
	w := e.open(at)
	switch {
	case w == nil:
	case at.Level == 0:
		w.edited, changed = editRows(w.edited[:0], w.old.entries, changes)
	default:
		w.edited, changed = e.editChildren(w.edited[:0], w.old.entries, changes)
	}
	if !changed {
		return append(out, at), false
	}
	e.replace(at.Ref)
	return e.split(out, at.Level, at.key, w.edited, w.old.groups), true
}

func editRows(out, rows []entry, changes []Row) (_ []entry, changed bool) {
	out = slices.Grow(out, len(rows)+len(changes))
	for i := range changes {
		c := &changes[i]
		n, found := sort.Find(len(rows), func(j int) int { return bytes.Compare(c.Key, rows[j].key) })
		out, rows = append(out, rows[:n]...), rows[n:]
		if found && rows[0].Digest == c.Value && rows[0].Rows == c.Length {
			continue
		}
		if found {
			rows, changed = rows[1:], true
		}
		if c.Length != Deleted {
			out, changed = append(out, c.entry()), true
		}
	}
	return append(out, rows...), changed
}

func (e *Editor) editChildren(out, children []entry, changes []Row) (_ []entry, changed bool) {
	for i := range children {
		n := 0
		for n < len(changes) && (i+1 == len(children) || bytes.Compare(changes[n].Key, children[i+1].key) < 0) {
			n++
		}
		if n == 0 {
			out = append(out, children[i])
			continue
		}
		var edited bool
		out, edited = e.apply(out, children[i], changes[:n])
		changed, changes = changed || edited, changes[n:]
	}
	return e.joinThin(out), changed
}

// joinThin joins each thin child with its right neighbour, or the last with its left one.
func (e *Editor) joinThin(children []entry) []entry {
	for i := 0; i < len(children) && len(children) > 1 && e.Err == nil; {
		if !children[i].thin {
			i++
			continue
		}
		i = min(i, len(children)-2)
		joined := e.join(children[i : i+2])
		if children = slices.Replace(children, i, i+2, joined...); len(joined) > 1 {
			i += len(joined)
		}
	}
	return children
}

// join returns the nodes that hold what two neighbours held.
func (e *Editor) join(neighbours []entry) []entry {
	var entries []entry
	for _, at := range neighbours {
		var u, only unpacked
		if !e.read(&u, at) {
			return nil
		}
		// An only child had no neighbour to join until now.
		if at.Level > 0 && u.count == 1 && e.read(&only, u.entries[0]) {
			u.entries[0].thin = shape.Thin(only.count, weight(at.Level-1, only.entries))
		}
		entries = append(entries, u.entries...)
		e.replace(at.Ref)
	}
	return e.split(nil, neighbours[0].Level, neighbours[0].key, e.joinThin(entries), nil)
}

// split stores entries in as many nodes as they need and appends those to out. The first
// gets the separator lo.
func (e *Editor) split(out []entry, level uint8, lo []byte, entries []entry, groups []byte) []entry {
	if len(entries) == 0 {
		return out
	}
	ends, from := []int{len(entries)}, 0
	if shape.Full(len(entries), weight(level, entries)) {
		ends = shape.Split(len(entries), level > 0, func(i int) int { return len(entries[i].key) })
	}
	for _, end := range ends {
		part := entries[from:end]
		if from > 0 && level > 0 {
			lo = bytes.Clone(part[0].key)
		} else if from > 0 {
			lo = shape.Separator(entries[from-1].key, part[0].key)
		}
		ref := e.packer.pack(level, part, groups)
		made := entry{key: lo, thin: shape.Thin(len(part), weight(level, part))}
		if e.filters = e.filters[:0]; level == 0 {
			made.filter = newFilter(part)
		} else if level == 1 {
			e.filters = appendFilters(e.filters, part)
		}
		made.Ref = e.store(ref, e.packer.raw, e.filters)
		out, from = append(out, made), end
	}
	return out
}
