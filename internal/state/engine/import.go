package engine

import (
	"crypto/sha256"
	"slices"

	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/wire"
)

// nodeWindow is how many nodes an Import requests at a time.
const nodeWindow = 512

// Import replaces the state with that of a trusted Head, in three phases: it fetches the
// trees, finds and replaces the rows that differ, and installs the record. Rows are
// replaced in place, so during the second phase the state is partial.
//
// An Import may be abandoned for a newer one, which reuses its nodes and rows. A crash
// loses the nodes of an unfinished first phase and nothing else.
type Import struct {
	e       *Engine
	target  trees
	pending []*packed.Ref // the roots of target that have only a digest yet
	fetch   *packed.Fetch // of the first of them
	budget  int           // what is left of that of Wanted
	search  *search
	rows    machine.Snapshot // of the running search step
}

// Import starts one. Everything must be saved, and no job may be running.
func (e *Engine) Import(h *Head) *Import {
	if e.fetched == nil {
		e.fetched = map[wire.Digest]packed.Ref{}
	}
	im := &Import{e: e, target: trees{packed.Ref{Digest: h.changes}, slices.Clone(h.partitions)}}
	im.pending = im.target.roots()
	return im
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
			im.fetch = im.newFetch(tree)
			im.fetch.Start(im.pending[0].Digest)
		}
		filled := im.fetch.Fill(&im.budget)
		check(im.e.backend, im.fetch.Editor.Err)
		if im.e.releaseNodes(); !filled || im.e.Err() != nil {
			return tree, nil, false
		}
		if len(im.fetch.Wanted) > 0 {
			return tree, im.fetch.Wanted, false
		}
		*im.pending[0] = im.fetch.Tree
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
	f, local := &packed.Fetch{Editor: &e.builder.editor, Window: nodeWindow, Stored: e.fetched}, e.builder.tree(tree)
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
	e := im.e
	var from *trees
	if !e.partial {
		from = new(e.builder.trees)
	}
	im.search = newSearch(e.backend, from, im.target)
	e.builder.replace(im.target)
	e.fetched, e.suspect = nil, false
	e.reset(seq, record, Invalidated)
}

// SearchExcept starts the search for rows from the first key, and has it pass over the absent rows
// that omit accepts. It follows BeginRows, and no Search may be running. The result is no
// complete state, so a replica never calls it.
func (im *Import) SearchExcept(omit Omit) {
	im.search = newSearch(im.e.backend, nil, im.target)
	im.search.omit = omit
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
		if batch.Commit(); im.e.Err() == nil {
			done(f)
		}
	})
}

// TakeRows stores values until one does not match its row, and returns how many it stored.
func (im *Import) TakeRows(rows []packed.Row, values [][]byte) (n int) {
	batch := im.e.backend.NewBatch(0)
	for ; n < min(len(rows), len(values)) && uint64(len(values[n])) == rows[n].Length && sha256.Sum256(values[n]) == rows[n].Value; n++ {
		batch.Set(rows[n].Key, values[n])
	}
	batch.Commit()
	return n
}

// Install ends the import once every missing row is stored.
func (im *Import) Install(seq uint64, record []byte) { im.e.reset(seq, record, Installed) }

// Close releases what an unfinished Search holds. Its job must not be running.
func (im *Import) Close() {
	if im.rows != nil {
		check(im.e.backend, im.rows.Close())
		im.rows = nil
	}
}
