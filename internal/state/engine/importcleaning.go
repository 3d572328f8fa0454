package engine

import "github.com/tagma-db/tagma/internal/state/rowstore"

// Checkpoints take the steps of cleaning, and a replica that only copies states makes none. Beside many writes it
// imports one state after the other, and each leaves behind the nodes that it has replaced. If it never caught
// up, those would fill its disk. So it cleans between two imports, when only one set of trees is in use.
//
// For example, trees of 2 GB are copied, and each later import replaces 300 MB of them. After every four or five
// imports the cleaner counts the live nodes, and frees segments until the garbage is no larger than those.

// importedShare is the part of the segments that imports may have appended since the last cleaning.
const importedShare = 3

// NeedsCleaningBetweenImports reports whether CleanBetweenImports should precede the next Import. No job may be running.
func (e *Engine) NeedsCleaningBetweenImports() bool {
	c := &e.builder.cleaner
	return e.usesOnlySavedTrees() && (c.awaited || c.imported > max(e.segmentBytes()/importedShare, 2*c.minSegment))
}

// usesOnlySavedTrees reports whether those are trusted, and no unfinished import needs other nodes.
func (e *Engine) usesOnlySavedTrees() bool {
	if e.importing != nil || e.suspect || e.damaged {
		return false
	}
	p := e.resume
	if p == nil {
		return !e.partial
	}
	hasDraft := p.draft.changes.Rows > 0 || len(p.draft.partitions) > 0
	return !hasDraft && len(p.bases) == 1 && p.bases[0].trees != nil
}

func (e *Engine) segmentBytes() (size int64) {
	for _, s := range e.backend.Segments() {
		size += int64(s.Size)
	}
	return size
}

// CleanBetweenImports takes a step of cleaning in the background, and saves the trees. Everything must be saved already.
func (e *Engine) CleanBetweenImports() {
	b, number := &e.builder, e.garbage.pin() // the cleaned trees count as a version
	b.cleaner.awaited = true
	var cleaned trees
	var unused []uint32
	var replaced []rowstore.Address
	e.o.Run(func() {
		unused = b.cleaner.step(&b.trees, &b.editor)
		check(e.backend, b.editor.Err)
		cleaned, replaced = b.trees, b.editor.Finish()
	}, func() {
		e.garbage.unpin(number)
		if e.Err() != nil {
			return
		}
		e.garbage.unusedAfter(number-1, unused)
		e.saved, e.garbage.saved = cleaned, number
		e.tiersChanged()
		e.backend.Evict(replaced)
		e.storeCleanedTrees()
	})
}

// storeCleanedTrees writes the resumePoint in a second batch, because its identity covers the segments that
// remain. After a crash between the two, the next import ignores the old point and verifies the rows again.
func (e *Engine) storeCleanedTrees() {
	batch := e.backend.NewBatch(0)
	batch.SetApplied(e.o.Store.Applied(), e.garbage.collect(e.garbage.saved, false))
	batch.Set(groupKey(spaceTrees, e.o.Group), e.saved.encode(e.native))
	batch.Commit()
	if e.resume == nil {
		return
	}
	e.resume.bases[0].trees = new(e.saved)
	batch = e.backend.NewBatch(0)
	batch.SetApplied(e.o.Store.Applied(), nil)
	e.storeResumePoint(batch)
	batch.Commit()
}
