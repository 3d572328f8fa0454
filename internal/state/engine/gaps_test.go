package engine

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// A key that stayed in a gap after a write would be hidden from every scan.
func TestGapsHoldTheKeysOfAllRangesUntilTheyAreWritten(t *testing.T) {
	const keys = 64
	var g gaps
	var want [keys]bool
	random := rand.New(rand.NewPCG(1, 1))
	for step := range 2000 {
		lo := random.IntN(keys)
		if random.IntN(4) > 0 {
			g.fill([]byte{byte(lo)})
			want[lo] = false
		} else {
			hi := min(lo+1+random.IntN(12), keys)
			g.add(gap{[]byte{byte(lo)}, []byte{byte(hi)}})
			for key := lo; key < hi; key++ {
				want[key] = true
			}
		}
		for i := 1; i < len(g.list); i++ {
			if bytes.Compare(g.list[i-1].hi, g.list[i].lo) > 0 {
				t.Fatalf("after step %d, the gaps %v overlap", step, g.list)
			}
		}
		for key := range keys {
			if _, inside := g.search([]byte{byte(key)}); inside != want[key] {
				t.Fatalf("after step %d, key %d is in a gap: %t; the gaps are %v", step, key, inside, g.list)
			}
		}
	}
}
