package scalesim

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Keyspace is modelled data.
type Keyspace struct {
	Position uint64
	directory.Usage
}

// Store replaces the cluster's data. From then on its groups report, and the planner balances by that.
func (c *Cluster) Store(keyspaces []Keyspace) {
	c.keyspaces = slices.SortedFunc(slices.Values(keyspaces), func(a, b Keyspace) int { return cmp.Compare(a.Position, b.Position) })
	c.Snapshot = c.WithLoads(directory.Loads{})
}

func (c *Cluster) each(ranges directory.Ranges, visit func(Keyspace)) {
	for _, r := range ranges {
		at, _ := c.find(r.Lo)
		for ; at < len(c.keyspaces) && c.keyspaces[at].Position < r.Hi; at++ {
			visit(c.keyspaces[at])
		}
	}
}

func (c *Cluster) usage(ranges directory.Ranges) (sum directory.Usage) {
	c.each(ranges, func(k Keyspace) { sum = sum.Plus(k.Usage) })
	return sum
}

// report replaces the outdated reports of the groups that have a quorum.
func (c *Cluster) report() {
	if c.Loads == nil {
		return
	}
	loads := maps.Clone(c.Loads)
	for _, g := range c.LiveGroups() {
		if !loads[g.ID].Covers(g) && c.hasQuorum(g.Seats) {
			r := &directory.LoadReport{Basis: directory.Basis{Served: g.Ranges.Digest(), Task: g.Status.Task}}
			c.each(g.Ranges, func(k Keyspace) {
				r.Add(k.Position, k.Usage)
				c.reportShard(r, k)
			})
			loads[g.ID] = r
		}
	}
	c.Snapshot = c.WithLoads(loads)
}

// Fullest returns the most bytes and the most load for each unit of a node's capacity, relative
// to the means of the active nodes. A figure that no keyspace has is NaN.
func (c *Cluster) Fullest() (bytes, load float64) {
	var total directory.Usage
	var units float64
	for _, n := range c.Nodes {
		var held directory.Usage
		for _, id := range n.Groups {
			held = held.Plus(c.usage(c.Groups[id].Ranges))
		}
		capacity := float64(c.Capacity(n.ID).Seats()) / directory.SeatsPerUnit
		bytes, load, total = max(bytes, float64(held.Bytes)/capacity), max(load, float64(held.Load)/capacity), total.Plus(held)
		if n.State == directory.Active {
			units += capacity
		}
	}
	return bytes * units / float64(total.Bytes), load * units / float64(total.Load)
}
