package records

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"os"

	"github.com/tagma-db/tagma/internal/base/disksort"
)

// duplicateMemory is how many bytes of keys a duplicateFinder holds before it sorts them into its file.
const duplicateMemory = 8 << 20

// duplicateFinder finds two records with one key and different values, in an input of any size.
//
// It keeps a hash of each key and of its value. It sees a conflict with a recent record at once. Older records are in
// a temporary file, 57 bytes for each, so a conflict with one of those shows only at the end.
type duplicateFinder struct {
	seeds [2]maphash.Seed // random; with 128 bits, no two keys collide
	keys  disksort.Map[sighting]
}

// place is the position of a record. Its fields are exported for encoding/binary.
type place struct{ Line, Number int64 }

// sighting sums up the records of one key. Its fields are exported for encoding/binary.
type sighting struct {
	Value uint64 // the hash of the first
	First place
	Other place // the earliest with another value; zero if there is none
}

func (s *sighting) join(later *sighting) {
	switch {
	case s.conflicts():
	case later.Value != s.Value:
		s.Other = later.First
	default:
		s.Other = later.Other
	}
}

func (s *sighting) conflicts() bool { return s.Other != place{} }

func newDuplicateFinder() *duplicateFinder {
	f := &duplicateFinder{seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}}
	f.keys.Dir = os.TempDir()
	return f
}

// add returns the conflict of a record with a recent one, or nil.
func (f *duplicateFinder) add(r Record) (*sighting, error) {
	key := make([]byte, 0, 16)
	for _, seed := range f.seeds {
		key = binary.BigEndian.AppendUint64(key, maphash.Bytes(seed, r.Key))
	}
	seen := &sighting{Value: maphash.Bytes(f.seeds[0], r.Value), First: r.place()}
	earlier := f.keys.Get(key)
	if earlier == nil {
		f.keys.Add(key, seen)
		return nil, scratchError(f.keys.Spill(duplicateMemory))
	}
	if earlier.join(seen); earlier.conflicts() {
		return earlier, nil
	}
	return nil, nil
}

// finish returns the earliest conflict that add has missed, or nil.
func (f *duplicateFinder) finish(ctx context.Context) (first *sighting, _ error) {
	if !f.keys.Spilled() {
		return nil, nil
	}
	err := f.keys.Each((*sighting).join, func(_ string, s *sighting) error {
		if s.conflicts() && (first == nil || s.Other.Number < first.Other.Number) {
			first = s
		}
		return ctx.Err()
	})
	if ctx.Err() != nil {
		return nil, Refuse("run the command again", "the search for repeated keys was interrupted")
	}
	return first, scratchError(err)
}

func (f *duplicateFinder) close() { f.keys.Close() }

func scratchError(err error) error {
	if err == nil {
		return nil
	}
	return Refuse("set TMPDIR to a writable directory with 60 bytes of space for each record",
		fmt.Sprintf("cannot search for repeated keys: %v", err))
}
