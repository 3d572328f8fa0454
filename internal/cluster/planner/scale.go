package planner

import (
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

const (
	// unit is the share of a node of capacity 1.
	unit = 1 << 16
	// maxAmount keeps the score from overflowing.
	maxAmount = 256 * unit

	// The tolerance is at least so many times the drift of all bytes, up to a bound in percent.
	// Groups stop reporting at a drift of a quarter of the setting, so the factor must not be larger.
	driftFactor       = 4
	maxDriftTolerance = 100
)

// amounts are bytes and load, with the floor, in units.
type amounts [2]int64

func (a amounts) plus(b amounts, sign int64) amounts {
	return amounts{a[0] + sign*b[0], a[1] + sign*b[1]}
}

// figures says whether bytes count, and whether load does.
type figures [2]bool

var bytesAndLoad = figures{true, true}

// scale turns reports into amounts, and judges those.
//
// The floor of bytes follows the hash space, so that an empty cluster balances by that. The
// floor of load follows the nodes' shares, or an idle cluster would copy data to even it out.
type scale struct {
	floor     [2]int64 // of the whole cluster
	mean      [2]int64 // that one unit stands for
	group     int64    // amount of a mean group
	setting   int64    // balance-tolerance, in percent
	tolerance int64    // in force; see allowForDrift

	perGroup   [2]int64 // the mean of the groups' bytes and load, without the floor; at least 1
	shardLimit int64
	splitFloor directory.Usage
}

func (s *scale) of(u directory.Usage, positions int64) (a amounts) {
	for i, figure := range [...]int64{u.Bytes + directory.Scale(s.floor[0], positions, directory.Space), u.Load} {
		a[i] = min(directory.Scale(figure, unit, s.mean[i]), maxAmount)
	}
	return a
}

// readReports gives each group its last reported usage. Seats are planned with it.
//
// A seat is copied once and a piece once for each member, so the seats that are best passed
// on are not the smallest but those of the mean size. A misfit is the distance from that.
func (c *cluster) readReports(loads directory.Loads) {
	var total int64
	for _, g := range c.groups {
		if g.report = loads[g.row.ID]; g.report != nil && len(g.row.Ranges) > 0 {
			running, _ := g.row.Splitting()
			g.usage, g.copies = g.report.Total, g.roomFor(running)
		}
		total += g.usage.Bytes
	}
	mean := total / int64(len(c.groups))
	for _, g := range c.groups {
		g.misfit = max(g.usage.Bytes-mean, mean-g.usage.Bytes)
	}
}

// weigh sets the amounts of all groups and nodes, once the seats are planned. A node's share
// follows from its quota, unless it cannot have that many seats.
func (c *cluster) weigh(p *directory.Policy) *scale {
	floor, groups := p.Floor(), int64(c.goal.groups)
	s := &scale{floor: [2]int64{floor.Bytes * groups, floor.Load * groups}, setting: p.Settings.Tolerance,
		shardLimit: p.ShardLimit(), splitFloor: p.SplitFloor()}
	total, shares := s.floor, int64(0)
	for _, g := range c.groups {
		total[0], total[1] = total[0]+g.usage.Bytes, total[1]+g.usage.Load
	}
	c.allowForDrift(s, total[0])
	c.allowForStandIns()
	for _, n := range c.nodes {
		if n.share = int64(n.quota); len(n.seats) == 0 || len(n.seats) < n.quota && (!n.active() || !n.hasRoom(0) || n.heldBack) {
			n.share = int64(len(n.seats))
		}
		shares += n.share
	}
	shares = max(shares, 1)
	for i := range total {
		s.mean[i] = max(1, directory.Scale(total[i], int64(c.size)*seatsPerNode, shares))
		s.perGroup[i] = max(1, (total[i]-s.floor[i])/groups)
	}
	s.group = unit * shares / (int64(c.size) * seatsPerNode * groups)
	for _, n := range c.nodes {
		n.amounts[1] = directory.Scale(s.floor[1], unit*n.share/seatsPerNode, total[1])
	}
	for _, g := range c.groups {
		if g.amounts = s.of(g.usage, g.weight); g.counted {
			for _, n := range g.members {
				n.amounts = n.amounts.plus(g.amounts, 1)
			}
		}
	}
	return s
}

// allowForDrift sets the tolerance, which is wider while the data changes quickly. Reports differ in age, so
// during a bulk load whichever groups have reported last seem to be the fullest.
func (c *cluster) allowForDrift(s *scale, bytes int64) {
	var drift int64
	for _, g := range c.groups {
		if g.available && g.report != nil && len(g.row.Ranges) > 0 {
			drift = min(drift+g.report.Drift, bytes)
		}
	}
	s.tolerance = max(s.setting, min(directory.Scale(drift, 100*driftFactor, max(bytes, 1)), maxDriftTolerance))
}

// allowForStandIns lets a node exceed the tolerance by the seats that it holds for absent nodes, up to one.
// The others keep their upper bound, or one evicted node would leave every disk of a large cluster to fill up.
// They may fall further below the mean, which has risen.
func (c *cluster) allowForStandIns() {
	if !c.goal.standingIn {
		return
	}
	seats := int64(c.goal.groups * c.size)
	for _, n := range c.nodes {
		percent := 100 * int64(len(n.seats)) * c.goal.allQuotas / (seats * int64(n.quota)) // of its part with all nodes present
		n.slackAbove, n.slackBelow = min(max(percent-100, 0), extraSeat), extraSeat
	}
}

// relative returns a node's amounts over its share. It must have a seat.
func (n *node) relative() amounts {
	return amounts{n.amounts[0] * seatsPerNode / n.share, n.amounts[1] * seatsPerNode / n.share}
}

// complaint is an imbalance, and how far it is beyond its bound. The zero value is none.
type complaint struct {
	directory.Reason
	excess int64
}

func (a complaint) worse(b complaint) complaint {
	if b.excess > a.excess {
		return b
	}
	return a
}

// judge returns the worst of some nodes that is above or below what a tolerance allows.
func judge(nodes []*node, above bool, tolerance int64, counted figures) (worst complaint) {
	for _, n := range nodes {
		if n.share == 0 || !n.active() {
			continue
		}
		for i, amount := range n.relative() {
			x := complaint{directory.Reason{Node: n.ID, Percent: amount * 100 / unit}, unit*100/(100+2*(tolerance+n.slackBelow)) - amount}
			if x.Finding = directory.TooFewBytes + directory.Finding(i); above {
				x.Finding, x.excess = directory.TooManyBytes+directory.Finding(i), amount-unit*(100+tolerance+n.slackAbove)/100
			}
			if counted[i] {
				worst = worst.worse(x)
			}
		}
	}
	return worst
}
