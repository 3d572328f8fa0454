package admission

import "container/heap"

// Table counts how much of a limited resource each owner holds, and decides who gives way when none is left.
// Its user keeps the entries, enforces the limit, and chooses which of an owner's entries goes.
//
// One owner may use everything. At the limit, a newcomer takes from the owner that has the most, but only if that
// owner then still has as much as the newcomer's. Otherwise the newcomer is refused. So the owner of an evicted
// entry cannot come back and evict the next, and an owner's entries never displace each other.
//
// For example, A has 5 of 8 connections and B has 3. B's next one replaces one of A's. Then both are refused, but
// C may take two.
//
// Changes take logarithmic time in the number of owners, and questions constant time. The zero value is empty.
type Table[O comparable] struct {
	byOwner  map[O]*holding[O] // those that hold something
	heaviest holdings[O]       // the same, as a heap
	total    int
	arrivals uint64 // of owners, ever
}

type holding[O comparable] struct {
	owner   O
	amount  int
	arrival uint64
	at      int // in Table.heaviest
}

// Add counts an amount for an owner. A negative amount releases what was counted before.
func (t *Table[O]) Add(owner O, amount int) {
	h := t.byOwner[owner]
	if h == nil {
		if t.byOwner == nil {
			t.byOwner = map[O]*holding[O]{}
		}
		t.arrivals++
		h = &holding[O]{owner: owner, arrival: t.arrivals}
		t.byOwner[owner] = h
		heap.Push(&t.heaviest, h)
	}
	h.amount += amount
	t.total += amount
	switch {
	case h.amount < 0:
		panic("admission: an owner has released more than it held")
	case h.amount == 0:
		heap.Remove(&t.heaviest, h.at)
		delete(t.byOwner, owner)
	default:
		heap.Fix(&t.heaviest, h.at)
	}
}

// Of returns what an owner holds.
func (t *Table[O]) Of(owner O) int {
	if h := t.byOwner[owner]; h != nil {
		return h.amount
	}
	return 0
}

// Total returns what all owners hold.
func (t *Table[O]) Total() int { return t.total }

// Owners counts the owners that hold something.
func (t *Table[O]) Owners() int { return len(t.heaviest) }

// Heaviest returns the owner that holds the most, which gives way when the limit falls. Among equals it is the one
// that has held something for the longest. An empty table returns the zero value.
func (t *Table[O]) Heaviest() (owner O) {
	if len(t.heaviest) == 0 {
		return owner
	}
	return t.heaviest[0].owner
}

// Victim returns the owner that must give way to a positive amount, which is not counted yet, of a newcomer.
// It reports false if the newcomer is to be refused.
func (t *Table[O]) Victim(newcomer O, amount int) (owner O, ok bool) {
	owner = t.Heaviest()
	return owner, t.Of(owner)-amount >= t.Of(newcomer)+amount
}

// holdings implements heap.Interface, with the heaviest first.
type holdings[O comparable] []*holding[O]

func (hs holdings[O]) Len() int { return len(hs) }

func (hs holdings[O]) Less(i, j int) bool {
	if hs[i].amount != hs[j].amount {
		return hs[i].amount > hs[j].amount
	}
	return hs[i].arrival < hs[j].arrival
}

func (hs holdings[O]) Swap(i, j int) {
	hs[i], hs[j] = hs[j], hs[i]
	hs[i].at, hs[j].at = i, j
}

func (hs *holdings[O]) Push(x any) {
	h := x.(*holding[O])
	h.at = len(*hs)
	*hs = append(*hs, h)
}

func (hs *holdings[O]) Pop() any {
	last := len(*hs) - 1
	h := (*hs)[last]
	(*hs)[last] = nil
	*hs = (*hs)[:last]
	return h
}
