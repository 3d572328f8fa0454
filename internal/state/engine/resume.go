package engine

import (
	"bytes"
	"crypto/sha256"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/shape"
)

// resumePoint lets an Import continue the work of earlier ones.
//
// A large copy takes hours. Meanwhile its sources drop the checkpoint, or the process restarts, and the next
// Import has a newer target. If that fetched the trees again, or hashed all rows, it might never finish. So the engine keeps:
//
//  1. a draft of the trees that were being fetched, whose complete subtrees the next Import reuses;
//  2. the bases of the rows. Every stored row, and every absence of one, is as in one of the bases that cover its key.
//     Only a key at which one of them differs from the target can therefore be wrong;
//  3. the exceptions: rows that a slow or lying source still owed when later ones had arrived.
//
// An Import adds its target as a base before it writes a row. As its pass settles the keys in ascending
// order, it shortens the older bases. For example, an empty store copies state A up to key m, and restarts.
// A is a base for all keys, and anything is possible from m on. The Import of state B then compares
// only the trees of A and B below m, and the stored rows from there on.
//
// The point is stored in one row, which earlier releases ignore. A crash loses only a suffix of the batches,
// so the stored point is never ahead of the rows. Only CleanBetweenImports cleans segments while there is one.
type resumePoint struct {
	draft trees
	bases []base   // oldest first, so their first keys descend; at most maxBases
	owed  [][]byte // keys, ascending; at most maxOwedBytes

	copied copied
}

// base is a state from which stored rows may stem.
type base struct {
	trees *trees // nil: any state; only the oldest base has none
	from  []byte // the first key that it covers
}

// maxBases is reached only if so many passes in a row end before they have caught up with the first.
const maxBases = 16

// maxOwedBytes is several times what all fetches in flight take, unless keys are very long.
const maxOwedBytes = 8 << 20

func unknownRows() []base { return []base{{from: rowStart}} }

// addBase precedes the first write of a row of the target.
func (p *resumePoint) addBase(target trees) {
	root := target.head(nil).Root()
	same := func(b base) bool { return b.trees != nil && b.trees.head(nil).Root() == root }
	p.bases = append(slices.DeleteFunc(slices.Clone(p.bases), same), base{&target, rowStart})
	if len(p.bases) > maxBases {
		p.bases = p.bases[1:]
		p.bases[0].trees = nil
	}
}

// settle notes that all rows before a key are as in the newest base, except for some ascending keys below it.
func (p *resumePoint) settle(key []byte, except [][]byte) {
	room := maxOwedBytes
	for _, owed := range p.owed {
		room -= len(owed)
	}
	for i, owed := range except {
		room -= len(owed)
		if room < 0 {
			key, except = owed, except[:i]
			break
		}
	}
	passed, _ := slices.BinarySearchFunc(p.owed, key, bytes.Compare)
	p.owed = slices.Concat(except, p.owed[passed:])

	var kept []base
	for _, b := range p.bases[:len(p.bases)-1] {
		if bytes.Compare(b.from, key) < 0 {
			b.from = key
		}
		implied := len(kept) > 0 && kept[0].trees == nil && bytes.Equal(kept[0].from, b.from)
		if !implied && !bytes.Equal(b.from, rowEnd) {
			kept = append(kept, b)
		}
	}
	p.bases = append(kept, p.bases[len(p.bases)-1])
}

// resumePoint returns the engine's, and begins one if there is none.
func (e *Engine) resumePoint() *resumePoint {
	if e.resume == nil {
		empty := e.builder.changes.Rows == 0 && len(e.builder.partitions) == 0
		e.resume = &resumePoint{bases: unknownRows(), copied: copied{fromEmpty: empty}}
		if !e.partial && !empty {
			e.resume.bases[0].trees = new(e.builder.trees)
		}
	}
	return e.resume
}

// dropResumePoint precedes any other change of the state than an Import's.
func (e *Engine) dropResumePoint() {
	e.resume, e.importing = nil, nil
	e.deleteResumeRow()
}

func (e *Engine) deleteResumeRow() {
	if e.resumeStored {
		batch := e.backend.NewBatch(0)
		batch.Delete(groupKey(spaceResume, e.o.Group))
		batch.Commit()
		e.resumeStored = false
	}
}

func (e *Engine) resumes() bool { return !e.o.Owner.IsZero() && !e.damaged }

// storeResumePoint writes or deletes the row. A batch that writes it must also call SetApplied, which keeps the new nodes.
func (e *Engine) storeResumePoint(batch rowstore.Batch) {
	key, stored := groupKey(spaceResume, e.o.Group), e.resume != nil && e.resumes()
	if stored {
		last := e.builder.lastSegment()
		batch.Set(key, (&storedResumePoint{*e.resume, e.suspect, last, e.identity(last)}).encode())
	} else if e.resumeStored {
		batch.Delete(key)
	}
	e.resumeStored = stored
}

// loadResumePoint ignores a point that is not this owner's, or that an earlier release has left behind.
func (e *Engine) loadResumePoint() {
	var raw []byte
	raw, e.resumeStored = e.backend.Peek(groupKey(spaceResume, e.o.Group))
	if p, err := decodeResumePoint(raw); err == nil && e.resumes() && p.identity == e.identity(p.lastSegment) {
		e.resume, e.suspect = &p.resumePoint, p.suspect
		e.builder.cleaner.imported = e.segmentBytes() // as far as this process knows
	}
}

// identity changes with the owner, with the saved trees, and when one of the segments up to the given one is dropped.
func (e *Engine) identity(lastSegment uint32) wire.Digest {
	w := wire.Writer{B: slices.Concat(e.o.Owner[:], e.saved.encode(e.native))}
	for _, s := range e.backend.Segments() {
		if s.Number <= lastSegment {
			w.U32(s.Number)
		}
	}
	return sha256.Sum256(w.B)
}

type storedResumePoint struct {
	resumePoint
	suspect     bool // see Engine
	lastSegment uint32
	identity    wire.Digest
}

func (p *storedResumePoint) encode() []byte {
	var w wire.Writer
	w.Raw(p.identity[:])
	w.U32(p.lastSegment)
	w.Bool(p.suspect)
	p.copied.encode(&w)
	w.Bytes(p.draft.encode(false))
	w.U16(uint16(len(p.bases)))
	for _, b := range p.bases {
		w.Bytes(b.from)
		w.Bool(b.trees != nil)
		if b.trees != nil {
			w.Bytes(b.trees.encode(false))
		}
	}
	for _, key := range p.owed {
		w.Bytes(key)
	}
	return w.B
}

func decodeResumePoint(raw []byte) (p storedResumePoint, _ error) {
	r := wire.NewReader(raw)
	readTrees := func() *trees {
		t, native, err := decodeTrees(r.Bytes(len(raw)))
		if err != nil || native {
			r.Fail()
		}
		return &t
	}
	p.identity, p.lastSegment, p.suspect, p.copied = r.Digest(), r.U32(), r.Bool(), decodeCopied(&r)
	p.draft, p.bases = *readTrees(), make([]base, r.Count(maxBases, 1))
	last := rowEnd
	for i := range p.bases {
		b := &p.bases[i]
		b.from = r.Bytes(shape.MaxKey)
		if r.Bool() {
			b.trees = readTrees()
		}
		if bytes.Compare(b.from, last) > 0 || (i > 0 && b.trees == nil) {
			r.Fail()
		}
		last = b.from
	}
	for r.Left() > 0 && r.Err() == nil {
		p.owed = append(p.owed, r.Bytes(shape.MaxKey))
	}
	if !bytes.Equal(last, rowStart) || !slices.IsSortedFunc(p.owed, bytes.Compare) {
		r.Fail()
	}
	return p, r.Done()
}
