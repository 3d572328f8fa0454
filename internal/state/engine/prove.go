package engine

import (
	"bytes"
	"cmp"

	"github.com/tagma-db/tagma/internal/state/merkle"
	"github.com/tagma-db/tagma/internal/state/packed"
)

// PartitionOf returns the number of the tree that holds a replicated row.
func PartitionOf(key []byte) uint16 { return partitionOf(key) }

// Scan yields the keys in [lo, hi) until yield returns false. It includes those deleted
// since the last boundary, because passing them takes time too.
func (v *Version) Scan(lo, hi []byte, back bool, yield func(key []byte, exists bool) bool) {
	m, from := newMerger(v.trees.cursors(v.backend)), lo
	if back {
		from = hi
	}
	m.seek(from, back)
	for m.key != nil && bytes.Compare(m.key, lo) >= 0 && bytes.Compare(m.key, hi) < 0 && yield(m.key, m.length() != packed.Deleted) {
		m.step()
	}
}

// Get returns a copy of a row's value.
func (v *Version) Get(key []byte) (value []byte, ok bool) {
	v.Values([][]byte{key}, func(found []byte) bool {
		value, ok = bytes.Clone(found), true
		return false
	})
	return value, ok
}

// Bounds of a version's cache of proofs. Most reads share some, such as that of the revision.
const (
	maxCachedProofs = 256
	maxCachedBytes  = 4 << 10 // of one proof with its interval
)

// proofID names the proof of an interval of a tree or, without bounds, of an item.
type proofID struct {
	number int
	lo, hi string
}

// Prover makes proofs under a version's root. Only jobs may use it.
type Prover struct {
	Version *Version
	Work    int // bytes hashed so far
}

func (p *Prover) cached(id proofID, prove func() []byte) []byte {
	v := p.Version
	proof, ok := v.proofs[id]
	if ok {
		return proof
	}
	if proof = prove(); len(proof)+len(id.lo)+len(id.hi) <= maxCachedBytes {
		if v.proofs == nil || len(v.proofs) == maxCachedProofs {
			v.proofs = map[proofID][]byte{}
		}
		v.proofs[id] = proof
	}
	return proof
}

// Interval returns merkle.Tree.Prove of [lo, hi). A damaged tree fails the engine.
func (p *Prover) Interval(tree uint16, lo, hi []byte) []byte {
	return p.cached(proofID{int(tree), string(lo), string(hi)}, func() (proof []byte) {
		root := p.Version.trees.tree(tree)
		store := packed.NewStore(p.Version.backend, root)
		t, err := merkle.Open(root.Root(), store)
		if err == nil {
			proof, err = t.Prove(lo, hi, 0)
		}
		if p.Work += store.Loaded; err != nil {
			p.Version.backend.Fail(cmp.Or(store.Err, ErrMismatch))
		}
		return proof
	})
}

// Items returns the list under the state root: the record, the changes and the partitions.
func (p *Prover) Items() merkle.List { return p.Version.Head().list() }

// Path returns the proof of one of the Items.
func (p *Prover) Path(i int) []byte {
	return p.cached(proofID{number: i}, func() []byte {
		items := p.Items()
		p.Work += 32 * len(items)
		return items.Prove(i)
	})
}
