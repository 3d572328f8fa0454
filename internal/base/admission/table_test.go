package admission

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestTableAgreesWithAScanOfAllOwners(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		var table Table[int]
		var arrived []int // the owners that hold something, oldest first
		held, total := make([]int, 1+random.IntN(12)), 0
		for step := range 300 {
			owner := random.IntN(len(held))
			amount := max(random.IntN(7)-3, -held[owner])
			table.Add(owner, amount)
			if held[owner] == 0 {
				arrived = append(arrived, owner)
			}
			held[owner], total = held[owner]+amount, total+amount
			arrived = slices.DeleteFunc(arrived, func(o int) bool { return held[o] == 0 })

			heaviest := 0
			if len(arrived) > 0 {
				heaviest = slices.MaxFunc(arrived, func(a, b int) int { return held[a] - held[b] })
			}
			if table.Heaviest() != heaviest || table.Total() != total || table.Owners() != len(arrived) || len(table.byOwner) != len(arrived) {
				t.Fatalf("seed %d, step %d: of %v, %d is the heaviest of %d owners with %d", seed, step, held, table.Heaviest(), table.Owners(), table.Total())
			}
			for newcomer, own := range held {
				size := 1 + random.IntN(3)
				victim, ok := table.Victim(newcomer, size)
				if table.Of(newcomer) != own || ok != (held[heaviest] >= own+2*size) || (ok && victim != heaviest) {
					t.Fatalf("seed %d, step %d: of %v, %d gives way to %d of %d: %t", seed, step, held, victim, size, newcomer, ok)
				}
			}
		}
	}
}

// Every owner comes back at once for what it has lost, and still the evictions end.
func TestOwnersThatInsistSettleAtFairShares(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		limit, wants := 1+random.IntN(60), make([]int, 1+random.IntN(8))
		for owner := range wants {
			wants[owner] = random.IntN(80)
		}
		var table Table[int]
		// enter reports whether the owner has gained an entry.
		enter := func(owner int) bool {
			if table.Total() == limit {
				victim, ok := table.Victim(owner, 1)
				if !ok {
					return false
				}
				table.Add(victim, -1)
			}
			table.Add(owner, 1)
			return true
		}
		for entries, changed := 0, true; changed; {
			changed = false
			for _, owner := range random.Perm(len(wants)) {
				for table.Of(owner) < wants[owner] && enter(owner) {
					changed = true
					if entries++; entries > limit*(limit+1) { // each eviction lowers the sum of the squares
						t.Fatalf("seed %d: the owners keep evicting each other", seed)
					}
				}
			}
		}
		for owner, wanted := range wants {
			own, most := table.Of(owner), table.Of(table.Heaviest())
			if own < wanted && (table.Total() < limit || own+1 < most) {
				t.Fatalf("seed %d: an owner has %d of the %d that it wants, and another %d of %d", seed, own, wanted, most, limit)
			}
		}
	}
}

func TestTableRejectsTheReleaseOfWhatWasNotHeld(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("an owner holds less than nothing")
		}
	}()
	new(Table[string]).Add("a", -1)
}
