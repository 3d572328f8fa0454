package engine

import (
	"bytes"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/machine"
)

// nodeWindow is how many nodes an Import requests at a time.
const nodeWindow = 512

// Import replaces the state with that of a trusted Head, in three phases: it fetches the
// trees, finds and replaces the rows that differ, and installs the record. Rows are
// replaced in place, so during the second phase the state is partial.
//
// An Import may be abandoned for a newer one, or end in a crash. The next one then costs
// about the difference between their targets; see resumePoint.
type Import struct {
	e       *Engine
	target  trees
	pending []*packed.Ref // the roots of target that have only a digest yet
	tree    uint16        // the name of the first of them
	fetch   *packed.Fetch // likewise
	budget  int           // what is left of that of Wanted
	search  *search
	rows    machine.Snapshot // of the running search step

	searched []byte              // the key before which Search has reported all rows
	missing  map[string]struct{} // those of them that are still to come; nil in a repair and in a sparse copy
	highest  []byte              // key of those that have come

	unsavedBytes int // of work since the resumePoint was stored
	needsFlush   bool
}

// Import starts one. Everything must be saved, and no job may be running.
func (e *Engine) Import(h *Head) *Import {
	if e.importing != nil {
		e.importing.noteProgress()
	}
	im := &Import{e: e, target: trees{packed.Ref{Digest: h.changes}, slices.Clone(h.partitions)}}
	im.pending, e.importing = im.target.roots(), im
	return im
}

// noteProgress brings the engine's resumePoint up to date.
func (im *Import) noteProgress() {
	p := im.e.resumePoint()
	if im.fetch != nil {
		p.draft.set(im.tree, im.fetch.SaveDraft())
		check(im.e.backend, im.fetch.Editor.Err)
	}
	if im.missing == nil {
		return
	}
	settled, owed := string(im.searched), [][]byte(nil)
	for _, key := range slices.Sorted(maps.Keys(im.missing)) {
		if key > string(im.highest) {
			settled = key
			break
		}
		owed = append(owed, []byte(key))
	}
	p.settle([]byte(settled), owed)
}

// A crash loses the work of one part in resumeShare of the copy so far or of the write buffers, and of maxUnsavedBytes at most.
const (
	resumeShare     = 16
	maxUnsavedBytes = 1 << 30
)

// worked counts bytes that were fetched or compared. Now and then it stores the resumePoint.
func (im *Import) worked(size int) {
	e := im.e
	if e.importing != im {
		return
	}
	im.unsavedBytes += size
	if !e.resumes() || uint64(im.unsavedBytes) < min(max(e.resumePoint().copied.bytes(), uint64(e.o.BufferBytes))/resumeShare, maxUnsavedBytes) {
		return
	}
	im.unsavedBytes, im.needsFlush = 0, true
	im.noteProgress()
	batch := e.backend.NewBatch(0)
	batch.SetApplied(e.o.Store.Applied(), nil)
	e.storeResumePoint(batch)
	batch.Commit()
}

// NeedsFlush reports whether the store should be flushed to keep the progress, and forgets it.
func (im *Import) NeedsFlush() (need bool) {
	need, im.needsFlush = im.needsFlush, false
	return need
}

// Wanted returns the nodes to request next and their tree, or that the trees are complete.
// It considers at most budget nodes, and returns none if that was not enough.
func (im *Import) Wanted(budget int) (tree uint16, nodes []packed.Want, complete bool) {
	im.budget = budget
	for ; len(im.pending) > 0; im.pending, im.fetch = im.pending[1:], nil {
		tree = ChangesTree
		if i := len(im.target.partitions) - len(im.pending); i >= 0 {
			tree = im.target.partitions[i].number
		}
		if im.fetch == nil {
			im.tree, im.fetch = tree, im.newFetch(tree)
			im.fetch.Start(im.pending[0].Digest)
		}
		filled := im.fetch.Fill(&im.budget)
		check(im.e.backend, im.fetch.Editor.Err)
		im.e.resumePoint().copied.addLeaves(im.fetch.Leaves)
		im.worked(int(im.fetch.Leaves.Bytes))
		im.fetch.Leaves = packed.Tally{}
		if im.e.releaseNodes(); !filled || im.e.Err() != nil {
			return tree, nil, false
		}
		if len(im.fetch.Wanted) > 0 {
			return tree, im.fetch.Wanted, false
		}
		*im.pending[0] = im.fetch.Tree
		im.e.resumePoint().draft.set(tree, im.fetch.Tree)
	}
	return 0, nil, true
}

// releaseNodes moves appended nodes out of an emulated backend's memory.
func (e *Engine) releaseNodes() {
	if !e.native {
		e.backend.NewBatch(0).Commit()
	}
}

// newFetch reuses the local tree. A suspect one, such as a recovering node inherits from
// its previous key, is verified and copied node by node as if it came from a peer.
func (im *Import) newFetch(tree uint16) *packed.Fetch {
	e := im.e
	f, local := &packed.Fetch{Editor: &e.builder.editor, Window: nodeWindow, Draft: e.resumePoint().draft.tree(tree)}, e.builder.tree(tree)
	if !e.suspect {
		f.Local = local
		return f
	}
	if e.o.Repairing {
		f.Damaged = local
	}
	if e.damaged {
		f.Rebuild = func(w packed.Want) []byte { return im.rebuildLeaf(tree, w) }
	}
	f.Source = func(w packed.Want) []byte {
		raw, _ := packed.Encode(e.backend, local, w.Level, w.Lo) // what is unreadable is requested
		return raw
	}
	return f
}

// TakeNode reports whether raw is the wanted node with the given digest.
func (im *Import) TakeNode(digest wire.Digest, raw []byte) bool {
	return im.fetch == nil || im.fetch.Take(digest, raw)
}

// Wants reports whether a node that Wanted has returned is still missing.
func (im *Import) Wants(digest wire.Digest) bool {
	return im.fetch != nil && slices.ContainsFunc(im.fetch.Wanted, func(w packed.Want) bool { return w.Digest == digest })
}

// BeginRows starts the second phase: it saves the new trees with a record that marks the
// state as partial.
func (im *Import) BeginRows(seq uint64, record []byte) {
	e, p := im.e, im.e.resumePoint()
	im.search, im.searched, im.missing = newSearch(e.backend, p.bases, im.target), rowStart, map[string]struct{}{}
	im.search.owed = p.owed
	p.addBase(im.target)
	e.builder.replace(im.target)
	p.draft, e.suspect = trees{}, false
	e.reset(seq, record, Invalidated)
}

// SearchExcept starts the search for rows from the first key, and has it pass over the absent rows
// that omit accepts. It follows BeginRows, and no Search may be running. The result is no
// complete state, so a replica never calls it. skip may be nil.
func (im *Import) SearchExcept(omit Omit, skip Skip) {
	im.search = newSearch(im.e.backend, unknownRows(), im.target)
	im.search.omit, im.search.skip, im.missing = omit, skip, nil
	im.e.resumePoint().bases = unknownRows()
}

// Search looks for more rows that differ, in the background, and deletes those that the
// new state lacks. The caller fetches the missing ones.
func (im *Import) Search(done func(Found)) {
	var f Found
	im.rows = im.e.backend.Snapshot()
	im.e.o.Run(func() { f = im.search.step(im.rows) }, func() {
		im.Close()
		batch := im.e.backend.NewBatch(0)
		for _, key := range f.extra {
			batch.Delete(key)
		}
		batch.Commit()
		im.searched = im.search.next
		if im.missing != nil {
			for _, row := range f.Missing {
				im.missing[string(row.Key)] = struct{}{}
			}
		}
		im.worked(f.Cost)
		if im.e.Err() == nil {
			done(f)
		}
	})
}

// TakeRows stores values until one does not match its row, and returns how many it stored.
func (im *Import) TakeRows(rows []packed.Row, values [][]byte) (n int) {
	batch, size := im.e.backend.NewBatch(0), 0
	for ; n < min(len(rows), len(values)) && matches(rows[n], values[n]); n++ {
		batch.Set(rows[n].Key, values[n])
		delete(im.missing, string(rows[n].Key))
		size += len(rows[n].Key) + len(values[n])
	}
	batch.Commit()
	if n > 0 && bytes.Compare(rows[n-1].Key, im.highest) > 0 {
		im.highest = rows[n-1].Key
	}
	im.e.resumePoint().copied.rowBytes += uint64(size)
	im.worked(size + n*rowCost)
	return n
}

// Install ends the import once every missing row is stored.
func (im *Import) Install(seq uint64, record []byte) {
	e := im.e
	e.importing, e.resume = nil, &resumePoint{bases: unknownRows()}
	if im.search.omit == nil {
		e.resume.bases[0].trees = &im.target
	}
	e.reset(seq, record, Installed)
}

// Close releases what an unfinished Search holds. Its job must not be running.
func (im *Import) Close() {
	if im.rows != nil {
		check(im.e.backend, im.rows.Close())
		im.rows = nil
	}
}
