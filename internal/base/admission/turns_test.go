package admission

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// turnsModel is a naive Turns.
type turnsModel struct {
	order []int
	items map[int][]int
}

func (m *turnsModel) push(owner, item int) {
	if len(m.items[owner]) == 0 {
		m.order = append(m.order, owner)
	}
	m.items[owner] = append(m.items[owner], item)
}

func (m *turnsModel) remove(owner, at int, served bool) int {
	item := m.items[owner][at]
	m.items[owner] = slices.Delete(m.items[owner], at, at+1)
	left := len(m.items[owner]) > 0
	if served || !left {
		m.order = slices.DeleteFunc(m.order, func(o int) bool { return o == owner })
	}
	if served && left {
		m.order = append(m.order, owner)
	}
	return item
}

func TestTurnsAgreeWithAListOfOwners(t *testing.T) {
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		var q Turns[int, int]
		m, owners := turnsModel{items: map[int][]int{}}, 1+random.IntN(6)
		for step := range 1000 {
			owner, got, want := random.IntN(owners), 0, 0
			pushes := 8 - step/250%2*6 // of 10, so that lanes grow beyond shortLane and drain again
			switch own := len(m.items[owner]); {
			case random.IntN(10) < pushes:
				q.Push(owner, step)
				m.push(owner, step)
			case own == 0:
			case step%50 == 0:
				gone := func(item int) bool { return item%3 == owner%3 }
				q.RemoveFunc(func(item *int) bool { return gone(*item) })
				for o := range owners {
					m.items[o] = slices.DeleteFunc(m.items[o], gone)
				}
				m.order = slices.DeleteFunc(m.order, func(o int) bool { return len(m.items[o]) == 0 })
			case step%3 == 0:
				got, want = q.Pop(), m.remove(m.order[0], 0, true)
			case step%3 == 1:
				at := random.IntN(own)
				got, want = q.Serve(owner, at), m.remove(owner, at, true)
			default:
				at := random.IntN(own)
				got, want = q.Remove(owner, at), m.remove(owner, at, false)
			}
			var order []int
			count := 0
			for o, items := range q.All() {
				order, count = append(order, o), count+len(items)
				if !slices.Equal(items, m.items[o]) {
					t.Fatalf("seed %d, step %d: owner %d has %v, want %v", seed, step, o, items, m.items[o])
				}
			}
			if got != want || !slices.Equal(order, m.order) || !slices.Equal(q.Of(owner), m.items[owner]) || q.Len() != count || q.Owners() != len(order) {
				t.Fatalf("seed %d, step %d: got %d and the order %v, want %d and %v", seed, step, got, order, want, m.order)
			}
		}
	}
}

func TestTurnsThatKeepUpAllocateNothing(t *testing.T) {
	var q Turns[int, int]
	owner := 0
	allocations := testing.AllocsPerRun(100, func() {
		owner++
		q.Push(owner, 1)
		q.Push(owner, 2)
		q.Pop()
		q.Pop()
	})
	if allocations != 0 {
		t.Errorf("%v allocations for each owner", allocations)
	}
}
