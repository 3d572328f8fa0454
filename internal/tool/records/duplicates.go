package records

import "hash/maphash"

// maxRemembered bounds the memory of a duplicateFinder to about 10 MB.
const maxRemembered = 1 << 18

// duplicateFinder notices keys that an input repeats. It remembers the first maxRemembered, by 64-bit hashes.
type duplicateFinder struct {
	seed   maphash.Seed
	hashes map[uint64]struct{}
}

func (f *duplicateFinder) repeats(key []byte) bool {
	if f.hashes == nil {
		f.seed, f.hashes = maphash.MakeSeed(), map[uint64]struct{}{}
	}
	hash := maphash.Bytes(f.seed, key)
	_, seen := f.hashes[hash]
	if len(f.hashes) < maxRemembered {
		f.hashes[hash] = struct{}{}
	}
	return seen
}
