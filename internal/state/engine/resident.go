package engine

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/invariants"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// A request with one put makes about twenty lookups, and only four concern its key or its session. The others
// ask for the keyspace's head and usage, and whether it has pending deletes, counts or leases, which it nearly
// never has. To find out that a prefix has no row takes a seek in every write buffer.
//
// So the answers for the shortest prefixes of a keyspace stay resident, also those that say "no row":
//
//  1. First finds the keyspace, which is nearly always that of the call before, and the answer among its few.
//  2. Write corrects or drops the answers whose prefix the key has. Nothing else changes a row until reset.
//  3. Keyspaces age out with the generations of the row caches, whose memory they share.
//
// Overlays and Views keep none. In test builds, every hit is compared with the tiers.

const (
	keyspaceEnd = 1 + sha256.Size // of a row's key, which goes on with its part and then its own bytes

	maxResidentTail  = 3   // bytes of a prefix after the keyspace: the part, and two of its own
	maxResidentRows  = 24  // of a keyspace; a custom machine may have any number of short keys
	maxResidentBytes = 512 // of a key with its value

	residentOverhead = 48 // bytes of an answer, besides its row
)

// residentRow is one answer of First.
type residentRow struct {
	tail residentTail
	rest int
	row  []byte // as in cachedRow
}

// residentTail is the part of a prefix after the keyspace.
type residentTail struct {
	bytes  [maxResidentTail]byte
	length uint8
}

// residentRows are the answers of one keyspace, in no order.
type residentRows struct{ answers []residentRow }

func (r *residentRows) size() int {
	size := 2 * entryOverhead
	for i := range r.answers {
		size += residentOverhead + len(r.answers[i].row)
	}
	return size
}

// residents are the resident rows of the keyspaces in use, in two generations like a rowCache.
type residents struct {
	young, old map[wire.Digest]*residentRows

	lastKeyspace wire.Digest
	last         *residentRows // the entry of lastKeyspace in young, or nil if it has none at all
	lastKnown    bool
}

func (all *residents) age() { all.young, all.old, all.lastKnown = nil, all.young, false }

// tailOf reports false for a prefix that is too long or too short to be resident.
func tailOf(prefix []byte) (tail residentTail, ok bool) {
	n := len(prefix) - keyspaceEnd
	if n < 2 || n > maxResidentTail || prefix[0] != SpaceRows {
		return tail, false
	}
	tail.length = uint8(copy(tail.bytes[:], prefix[keyspaceEnd:]))
	return tail, true
}

// residentsOf returns those of a row's keyspace, or nil.
func (c *rowCaches) residentsOf(key []byte) *residentRows {
	all, keyspace := &c.residents, wire.Digest(key[1:])
	if all.lastKnown && keyspace == all.lastKeyspace {
		return all.last
	}
	r := all.young[keyspace]
	if r == nil {
		if r = all.old[keyspace]; r != nil {
			c.keep(keyspace, r)
			return r
		}
	}
	all.lastKeyspace, all.last, all.lastKnown = keyspace, r, true
	return r
}

// keep puts a keyspace into the young generation, which that may turn into the old one.
func (c *rowCaches) keep(keyspace wire.Digest, r *residentRows) {
	all := &c.residents
	if all.young == nil {
		all.young = map[wire.Digest]*residentRows{}
	}
	all.young[keyspace] = r
	all.lastKeyspace, all.last, all.lastKnown = keyspace, r, true
	c.grow(r.size())
}

// resident returns the answer for a prefix if that is resident.
func (c *rowCaches) resident(prefix []byte, tail residentTail, rest int) (row []byte, ok bool) {
	if r := c.residentsOf(prefix); r != nil {
		for i := range r.answers {
			if a := &r.answers[i]; a.tail == tail && a.rest == rest {
				return a.row, true
			}
		}
	}
	return nil, false
}

// addResident keeps an answer if its keyspace has room for it.
func (c *rowCaches) addResident(prefix []byte, answer residentRow, key, value []byte) {
	if len(key)+len(value) > maxResidentBytes || !c.keepsResidents {
		return
	}
	if key != nil {
		answer.row = slices.Concat(key, value)
	}
	r := c.residentsOf(prefix)
	if r == nil {
		r = new(residentRows)
		c.keep(wire.Digest(prefix[1:]), r)
	}
	if len(r.answers) < maxResidentRows {
		r.answers = slices.Concat(r.answers, []residentRow{answer}) // append would leave room that is not counted
		c.grow(residentOverhead + len(answer.row))
	}
}

// wroteResident updates the answers that a write affects.
func (c *rowCaches) wroteResident(op Op, key, value []byte) {
	if len(key) < keyspaceEnd+2 || key[0] != SpaceRows {
		return
	}
	r, own := c.residentsOf(key), key[keyspaceEnd:]
	for i := 0; r != nil && i < len(r.answers); i++ {
		a := &r.answers[i]
		if len(own) != int(a.tail.length)+a.rest || !bytes.HasPrefix(own, a.tail.bytes[:a.tail.length]) {
			continue
		}
		switch before := len(a.row); {
		case a.rest != 0 || len(key)+len(value) > maxResidentBytes:
			r.answers = slices.Delete(r.answers, i, i+1)
			i--
		case op == Delete:
			a.row = nil
		default:
			a.row = slices.Concat(key, value)
			c.grow(len(a.row) - before)
		}
	}
}

func (it *iterator) digest() wire.Digest {
	if c, buffered := it.tiers[it.top].(*bufferCursor); buffered {
		return c.buffer.digest(c.cell())
	}
	return it.tiers[it.top].(*forestCursor).Digest()
}

// checkResident compares a hit with the tiers, which know a value's digest without reading it.
// Unlike Engine.Digest, it keeps no digest in the buffer, because an assertion must change nothing.
func (e *Engine) checkResident(prefix []byte, rest int, key, value []byte) {
	if !invariants.Enabled() {
		return
	}
	it := e.iterator()
	same := e.first(it, prefix, rest) == (key != nil)
	if same && key != nil {
		same = bytes.Equal(it.key, key) && it.digest() == sha256.Sum256(value)
	}
	if !same && e.Err() == nil {
		panic(fmt.Sprintf("engine: the resident answer for %x and %d more bytes is outdated", prefix, rest))
	}
}
