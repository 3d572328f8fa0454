package scalesim

import (
	"fmt"
	"math"
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
)

// Risk returns the expected number of groups with more than f faulty members, and an upper
// bound on the chance that there is one, if each node is faulty independently with probability p.
func (c *Cluster) Risk(p float64) (expected, chance float64) {
	return c.riskBeyond(quorum.Size(c.Head.GroupSize).F(), p)
}

// riskBeyond is Risk for groups that tolerate a given number of faulty members.
func (c *Cluster) riskBeyond(tolerated int, p float64) (expected, chance float64) {
	groups, sets := c.LiveGroups(), map[string]bool{}
	for _, g := range groups {
		sets[fmt.Sprint(slices.Sorted(slices.Values(g.Seats.Nodes)))] = true
	}
	// Groups that share members fail together more often than independent ones would.
	each := binomialTail(c.Head.GroupSize, tolerated, p)
	return each * float64(len(groups)), -math.Expm1(float64(len(sets)) * math.Log1p(-each))
}

// binomialTail returns the chance of more than f successes in n trials.
func binomialTail(n, f int, p float64) (sum float64) {
	ways := 1.0
	for k := n; k > f; k-- {
		sum += ways * math.Pow(p, float64(k)) * math.Pow(1-p, float64(n-k))
		ways *= float64(k) / float64(n-k+1)
	}
	return min(sum, 1)
}
