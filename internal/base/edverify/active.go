package edverify

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
)

// TableBytes is the memory that the table of an active key takes.
const TableBytes = 32 << 10

const (
	period = time.Minute
	// earnTable is how many valid signatures in one period earn a table, which costs about three checks without one.
	earnTable = 8
	// holderBonus is how many times as active as the holder of a table a key must be to take its place.
	holderBonus = 4
)

// activeKeys decides which keys have a table. There may be more keys than places, and with a plain
// cache each would then evict the next, so that every check paid for a table. Instead:
//
//  1. A known key takes a free place with its earnTable-th valid signature of a period. It never evicts.
//  2. At the end of a period, the keys that signed nothing lose their places. If keys are left waiting,
//     the most active ones get the places, and a holder's signatures count holderBonus times.
//
// So a place changes hands at most once in a period. For example, if 2,000 equally active keys
// compete for 1,300 places, the first 1,300 keep theirs, and the others use the standard library.
type activeKeys struct {
	places int
	known  func(auth.PublicKey) bool

	mu    sync.Mutex
	keys  map[auth.PublicKey]*activity // known keys that have signed in this period, or have a place
	taken int                          // places
	began time.Time                    // this period
}

type activity struct {
	signatures int // valid ones in this period
	placed     bool
	built      bool   // the table exists, or a goroutine is building it
	table      *table // of −A
}

func (a *activeKeys) init(places int, known func(auth.PublicKey) bool) {
	a.places, a.known, a.keys, a.began = places, known, map[auth.PublicKey]*activity{}, time.Now()
}

func (a *activeKeys) tables() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.taken
}

// table returns a key's table, or nil.
func (a *activeKeys) table(key auth.PublicKey) *table {
	a.mu.Lock()
	defer a.mu.Unlock()
	if x := a.keys[key]; x != nil {
		return x.table
	}
	return nil
}

// signed counts a valid signature, and builds the key's table if that is due.
func (a *activeKeys) signed(key auth.PublicKey) {
	if x := a.count(key, time.Now()); x != nil {
		t := keyTable(key, compact)
		a.mu.Lock()
		defer a.mu.Unlock()
		x.table = t
	}
}

// count returns the key's activity if the caller is to build its table.
func (a *activeKeys) count(key auth.PublicKey, now time.Time) *activity {
	a.mu.Lock()
	defer a.mu.Unlock()
	if now.Sub(a.began) >= period {
		a.endPeriod()
		a.began = now
	}
	x := a.keys[key]
	if x == nil {
		if !a.known(key) { // anybody can make keys, and a faulty replica can relay what they sign
			return nil
		}
		x = &activity{}
		a.keys[key] = x
	}
	x.signatures++
	if !x.placed && x.signatures >= earnTable && a.taken < a.places {
		x.placed = true
		a.taken++
	}
	if !x.placed || x.built {
		return nil
	}
	x.built = true
	return x
}

// endPeriod gives the places to the keys with the best claims, and forgets all others.
func (a *activeKeys) endPeriod() {
	var ranked []auth.PublicKey
	for key, x := range a.keys {
		if x.claim() > 0 && a.known(key) {
			ranked = append(ranked, key)
		}
	}
	slices.SortFunc(ranked, func(k, l auth.PublicKey) int { return cmp.Compare(a.keys[l].claim(), a.keys[k].claim()) })
	a.taken = min(len(ranked), a.places)
	kept := make(map[auth.PublicKey]*activity, a.taken)
	for _, key := range ranked[:a.taken] {
		x := a.keys[key]
		x.signatures, x.placed, kept[key] = 0, true, x
	}
	a.keys = kept
}

// claim is the key's claim to a place in the next period; 0 is none.
func (x *activity) claim() int {
	switch {
	case x.placed:
		return holderBonus * x.signatures
	case x.signatures >= earnTable:
		return x.signatures
	}
	return 0
}
