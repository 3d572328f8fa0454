package kv

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/state/keyscan"
)

// Most keys of a very large operation are in no cache, and reading a row from the store takes twice as long as
// finding its key in the tree. So such an operation finds each key once, reads a version only when it needs
// that, and pays for the reads from its allowance before it writes.

// foundVersions are the newest stored versions of the keys that an operation has looked up and not written since.
// There is at most one for each key that it names. A key without a version has nil.
type foundVersions map[string]*foundVersion

type foundVersion struct {
	name   []byte // of its row
	stored []byte // nil until it is read
	paid   bool
}

// ordinaryEntries is the most that a flat transaction has under etcd's default limits.
const ordinaryEntries = 3 * MaxTxnOps

// expectKeys has an operation use foundVersions if it names more keys than that.
func (s *store) expectKeys(count int) {
	if s.hasAllowance() && count > ordinaryEntries {
		s.found = make(foundVersions, count)
	}
}

func (s *store) findVersion(key []byte) *foundVersion {
	v, known := s.found[string(key)]
	if !known {
		keyscan.Scan(s.rows, stem(key), past(stem(key)), func(name []byte, _ int) bool {
			v = &foundVersion{name: bytes.Clone(name)}
			return false
		})
		s.found[string(key)] = v
	}
	return v
}

// newestFound is newestStored for such an operation.
func (s *store) newestFound(key []byte) (r row, ok bool) {
	v := s.findVersion(key)
	if v == nil {
		return r, false
	}
	r.stem, r.mod, r.sub, r.kind = splitVersion(v.name)
	r.load = func() []byte {
		if s.payFor(v); v.stored == nil {
			stored, ok := s.rows.Get(v.name) // a seek, as in borrow, could not use the store's Bloom filters
			if !ok {
				panic("kv: a version row is missing")
			}
			v.stored = bytes.Clone(stored)
		}
		return v.stored
	}
	return r, r.kind != kindTombstone
}

func (s *store) payFor(v *foundVersion) {
	if !v.paid {
		v.paid = true
		s.spend(versionRows)
	}
}

// payForVersion pays for the version that an operation on one key needs: a put, a read, or a delete if the key
// has a lease. With read, it also reads that at once, while the tree's cursor is still on its leaf.
func (s *store) payForVersion(op Op, read bool) {
	if s.found == nil {
		return
	}
	var key []byte
	onlyLeased, creation := false, 0
	switch op := op.(type) {
	case Put:
		if key = op.Key; op.Lease != 0 {
			creation = keyRows
		}
	case DeleteRange:
		if op.single() {
			key, onlyLeased = op.Key, true
		}
	case Range:
		if op.single() && op.Revision > 0 {
			s.spend(versionRows)
		} else if op.single() && !op.CountOnly {
			key = op.Key
		}
	}
	if key == nil {
		return
	}
	if r, exists := s.newest(key); !exists {
		s.spend(creation)
	} else if !onlyLeased || isLeased(r.kind) {
		if s.payFor(s.findVersion(key)); read {
			r.record()
		}
	}
}
