package cluster

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// resizeToSix takes groups of four in three zones to two members in each zone, under load, crashes
// and a liar. The zone of the liar, which has over a third of the nodes, is then lost, rebuilt in the
// others, and returns.
func resizeToSix(w *world) {
	const nodes = 10
	for _, at := range w.random.Perm(nodes) {
		w.zones = append(w.zones, at%zoneCount)
	}
	var largest []int
	for id, zone := range w.zones {
		if zone == 0 {
			largest = append(largest, id)
		}
	}
	w.found(setup{nodes: nodes, groups: [][]int{firstFour, w.random.Perm(nodes)[:4]}, keyspaces: 2, settings: []string{"probe-interval", "1h", "move-page-bytes", "8KiB"}})
	if w.oneIn(2) {
		w.corrupt(pick(w, largest...))
	}
	c := w.user(w.truth.spaces[0])
	c.do(increment, longRow)
	w.user(w.truth.spaces[1]).run(mixed, 10, 300)
	w.startFaults([]string{"epoch closed", "epoch entered", "state installed"})
	w.command(&directory.Resize{Size: 6})
	w.settle()
	w.configure("rebalance", "on")
	w.awaitSpread(2)
	w.faults.active = false

	w.configure("evict-after", "30s")
	w.configure("probe-interval", "1s")
	w.hold(largest...)
	c.do(increment)
	w.await("the zone to be rebuilt", func() bool {
		return !slices.ContainsFunc(largest, func(id int) bool {
			n := w.truth.dir.Nodes[id]
			return n.State != directory.Evicted || len(n.Groups) > 0
		})
	})
	w.awaitSpread(3)
	w.release()
	w.await("the zone to return", func() bool { // its liar may be mute, or convicted
		return !slices.ContainsFunc(largest, func(id int) bool { return !w.nodes[id].lies() && w.truth.dir.Nodes[id].State != directory.Active })
	})
	w.awaitSpread(2)
	w.configure("probe-interval", "1h")
	c.do(increment, readAll)
}

// awaitSpread waits until nothing is left to do, and the fullest zone of each group of six has so many members.
// If the group survives the outage of a zone, consecutive primaries must lie in different ones.
func (w *world) awaitSpread(most int) {
	misplaced := func(g *directory.Group) bool {
		var members [zoneCount]int
		ids, alternate := g.Seats.Nodes, true
		for seat, id := range ids {
			members[w.zones[id]]++
			alternate = alternate && w.zones[id] != w.zones[ids[(seat+1)%len(ids)]]
		}
		return len(ids) != 6 || slices.Max(members[:]) != most || most == 2 && !alternate
	}
	w.await(fmt.Sprint("groups with ", most, " members in a zone"), func() bool {
		return w.truth.settled && !slices.ContainsFunc(w.truth.dir.LiveGroups(), misplaced)
	})
}
