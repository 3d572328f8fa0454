package kv

import (
	"bytes"
	"slices"
	"sort"
)

// placed is a key that the operation at a place of a branch may put: itself, or within
// a transaction.
type placed struct {
	key    []byte
	at     int
	within bool
}

func (p placed) compare(other placed) int { return bytes.Compare(p.key, other.key) }

// sortedPuts returns the puts among operations of which none is a transaction, ascending by key.
func sortedPuts(ops []Op) (puts []placed) {
	for at, op := range ops {
		if p, ok := op.(Put); ok {
			puts = append(puts, placed{key: p.Key, at: at})
		}
	}
	slices.SortFunc(puts, placed.compare)
	return puts
}

// covered returns those of the sorted puts that are in the interval. It searches for both ends, because
// a transaction may have thousands of intervals that each cover thousands of puts.
func (i Interval) covered(puts []placed) []placed {
	first, _ := slices.BinarySearchFunc(puts, placed{key: i.Key}, placed.compare)
	puts = puts[first:]
	return puts[:sort.Search(len(puts), func(n int) bool { return !i.Contains(puts[n].key) })]
}

// clashes reports whether a branch may put a key twice, or put and delete it; of a
// transaction within only one branch runs. As etcd does, it overlooks deletes from a key
// on, and those in a transaction after another that puts. Sorting keeps it cheap for
// hostile keys with long equal parts.
func clashes(ops []Op) bool {
	if len(ops) == 0 {
		return false
	}
	var room [MaxTxnOps]placed
	puts := room[:0]
	for at, op := range ops {
		switch op := op.(type) {
		case Put:
			puts = append(puts, placed{op.Key, at, false})
		case Txn:
			if clashes(op.Then) || clashes(op.Else) {
				return true
			}
			contains(op, func(o Op) bool {
				if p, ok := o.(Put); ok {
					puts = append(puts, placed{p.Key, at, true})
				}
				return false
			})
		}
	}
	slices.SortFunc(puts, placed.compare)
	for i := 1; i < len(puts); i++ {
		if puts[i-1].at != puts[i].at && bytes.Equal(puts[i-1].key, puts[i].key) {
			return true
		}
	}
	for at, op := range ops {
		_, within := op.(Txn)
		if contains(op, func(o Op) bool {
			d, ok := o.(DeleteRange)
			return ok && !d.open() && d.meets(puts, at, within)
		}) {
			return true
		}
	}
	return false
}

// meets reports whether an operation that clashes with a delete of this interval at a
// place puts a key into it.
func (i Interval) meets(puts []placed, at int, within bool) bool {
	for _, p := range i.covered(puts) {
		if p.at != at && (!within || !p.within || p.at > at) {
			return true
		}
	}
	return false
}
