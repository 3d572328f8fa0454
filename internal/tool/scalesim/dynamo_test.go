package scalesim

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// Models of the three partitioning strategies of Dynamo, with four replicas and no zones.

const tokensPerNode = 32

type token struct {
	position float64 // in [0, 1)
	node     int
}

// replicas returns the first four distinct nodes from a token on.
func replicas(ring []token, at int) [4]int {
	var nodes [4]int
	for found := 0; found < len(nodes); at++ {
		if n := ring[at%len(ring)].node; !slices.Contains(nodes[:found], n) {
			nodes[found] = n
			found++
		}
	}
	return nodes
}

// compareRings returns the max/mean load after a join and the copied bytes over the ideal.
// ends are the ascending upper bounds of the units of placement.
func compareRings(before, after []token, ends []float64, nodes, joined int) (balance, traffic float64) {
	loads, start, i, j := make([]float64, nodes+joined), ends[len(ends)-1]-1, 0, 0
	for _, end := range ends {
		for i < len(before) && before[i].position < end {
			i++
		}
		for j < len(after) && after[j].position < end {
			j++
		}
		old := replicas(before, i)
		for _, n := range replicas(after, j) {
			if loads[n] += end - start; !slices.Contains(old[:], n) {
				traffic += end - start
			}
		}
		start = end
	}
	mean := 4 / float64(len(loads))
	return slices.Max(loads) / mean, traffic / mean / float64(joined)
}

func TestDynamoStrategies(t *testing.T) {
	testenv.FullTier(t)
	eachSize(t, func(t *testing.T, nodes int) {
		random, joined := rand.New(rand.NewPCG(1, 1)), nodes/25
		count := tokensPerNode * (nodes + joined)
		ring, tokens, partitions := make([]token, count), make([]float64, count), make([]float64, count)
		for i := range ring {
			ring[i] = token{random.Float64(), i / tokensPerNode}
		}
		slices.SortFunc(ring, func(a, b token) int { return cmp.Compare(a.position, b.position) })
		oldRing := slices.DeleteFunc(slices.Clone(ring), func(x token) bool { return x.node >= nodes })

		// In strategy 3 each partition is a token, and newcomers take theirs evenly from the others.
		even, oldEven, taken := make([]token, count), make([]token, count), 0
		for i, x := range ring {
			tokens[i], partitions[i] = x.position, float64(i)/float64(count)
			even[i] = token{partitions[i], x.node}
			if oldEven[i] = even[i]; x.node >= nodes {
				oldEven[i].node = taken % nodes
				taken++
			}
		}
		var balance, traffic [3]float64
		balance[0], traffic[0] = compareRings(oldRing, ring, tokens, nodes, joined)
		balance[1], traffic[1] = compareRings(oldRing, ring, partitions, nodes, joined)
		balance[2], traffic[2] = compareRings(oldEven, even, partitions, nodes, joined)
		t.Logf("strategies 1 to 3 after a join of 4%%: max/mean %.2f  copied/ideal %.2f", balance, traffic)
		if balance[2] >= min(balance[0], balance[1]) || slices.Min(traffic[:]) < 0.8 || slices.Max(traffic[:]) > 1.2 {
			t.Error("want strategy 3 to balance best, and all to copy about the newcomers' share")
		}
	})
}
