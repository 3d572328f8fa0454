package planner

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// emptyParts is into how many pieces an equal share of unused hash space is cut.
const emptyParts = 16

// piece is positions that a group can give away together.
type piece struct {
	ranges  directory.Ranges
	usage   directory.Usage
	amounts amounts
}

// pieces cuts a group's ranges into the pieces of its report and the unused space between
// them. It leaves out the keyspaces that operators have placed.
func (c *cluster) pieces(g *group, s *scale) []piece {
	if g.pieces != nil || len(g.row.Ranges) == 0 {
		return g.pieces
	}
	movable := slices.DeleteFunc(slices.Clone(g.row.Ranges), func(r directory.Range) bool { return r.Hi-r.Lo == 1 })
	add := func(ranges directory.Ranges, u directory.Usage) {
		if size := int64(ranges.Size()); size > 1 {
			g.pieces = append(g.pieces, piece{ranges, u, s.of(u, size)})
		}
	}
	var used directory.Ranges
	for _, p := range g.report.Pieces {
		whole := directory.Ranges{p.Range}
		add(whole.Without(whole.Without(movable)), p.Usage)
		used = append(used, p.Range)
	}
	part := uint64(max(c.goal.weight/emptyParts, g.weight/(4*directory.MaxPieces), 2))
	for _, r := range movable.Without(used.Union(nil)) {
		for ; r.Hi-r.Lo > part+1; r.Hi -= part {
			add(directory.Ranges{{Lo: r.Hi - part, Hi: r.Hi}}, directory.Usage{})
		}
		add(directory.Ranges{r}, directory.Usage{})
	}
	return g.pieces
}

// transfer is a move that is being put together.
//
// The score is the sum, over bytes and load, of amount²/share for each node, and of
// groupWeight·amount² for each group. Moving p lowers it by p·(2·slope − p·curvature).
type transfer struct {
	source, target *group
	givers, takers []*node // the members of only one of the two
	slope          amounts
	curvature      int64 // in 256ths
	forSpace       bool  // the target lacks hash space, and takes unused pieces whatever the score, but no others
	relays         bool  // the source fans out, and keeps little hash space
	reason         directory.Reason

	ranges directory.Ranges
	moved  amounts
	bytes  int64
	gain   int64
}

func (c *cluster) newTransfer(source, target *group) *transfer {
	t := &transfer{source: source, target: target, givers: without(source.members, target.members...), takers: without(target.members, source.members...)}
	groupWeight := int64(c.size+3) / 4
	t.slope, t.curvature = t.slope.plus(source.amounts, groupWeight).plus(target.amounts, -groupWeight), 2*groupWeight*256
	for i, n := range slices.Concat(t.givers, t.takers) {
		sign := int64(1)
		if i >= len(t.givers) {
			sign = -1
		}
		t.slope, t.curvature = t.slope.plus(n.relative(), sign), t.curvature+256*seatsPerNode/n.share
	}
	return t
}

// benefit returns by how much a piece lowers the score, less a margin that grows with the
// piece and the tolerance. The margin keeps noise in the figures from moving it back.
func (t *transfer) benefit(p *piece, s *scale) (gain int64) {
	margin := int64(len(t.source.members)) * unit * min(s.tolerance, 100) / 200
	for i, amount := range p.amounts {
		gain += amount * (2*t.slope[i] - amount*t.curvature/256 - margin)
	}
	return gain
}

// shift applies amounts to the two groups and their nodes; a sign of -1 undoes that.
func (t *transfer) shift(a amounts, positions, bytes, sign int64) {
	t.source.amounts, t.target.amounts = t.source.amounts.plus(a, -sign), t.target.amounts.plus(a, sign)
	t.source.weight, t.target.weight = t.source.weight-sign*positions, t.target.weight+sign*positions
	t.source.usage.Bytes, t.target.usage.Bytes = t.source.usage.Bytes-sign*bytes, t.target.usage.Bytes+sign*bytes
	for _, n := range t.givers {
		n.amounts = n.amounts.plus(a, -sign)
	}
	for _, n := range t.takers {
		n.amounts = n.amounts.plus(a, sign)
	}
}

// allows reports whether a piece may join the transfer. After the first, pieces must leave
// the target near a mean group, or it would have to pass them on.
func (c *cluster) allows(t *transfer, p *piece, s *scale) bool {
	if t.forSpace && p.usage != (directory.Usage{}) {
		return false
	}
	main := 0
	if p.amounts[1] > p.amounts[0] {
		main = 1
	}
	if t.ranges != nil && !t.forSpace && t.target.amounts[main]+p.amounts[main] > s.group*(100+s.tolerance)/100 {
		return false
	}
	keeps := c.goal.weight / minSpace
	if t.relays { // its shards may all lie within one piece of that size, which it must be able to halve repeatedly
		keeps = min(keeps/8, ampleSpace)
	}
	if size := int64(p.ranges.Size()); size > 2 && t.source.weight-size < keeps || !c.takesPiece(t, p.usage.Bytes) {
		return false
	}
	if touchesPlaced(p.ranges, t.target.row.Ranges) || t.gathers(s, p.usage.Bytes) {
		return false
	}
	count := len(t.ranges.Union(p.ranges))
	return count <= directory.MaxMoveRanges && max(len(t.source.row.Ranges), len(t.target.row.Ranges))+count <= directory.MaxRanges
}

// worthCopying reports whether a piece leaves some taker with clearly less data or load than some giver has now.
//
// The score counts hash space as bytes. By that alone, nodes with one large keyspace and much unused hash space
// would rather copy the keyspace to new nodes, which are then just as full, than hand over that space for free.
func (t *transfer) worthCopying(p *piece) bool {
	if p.usage.Bytes == 0 {
		return true
	}
	bytes, load := p.usage.Bytes+p.usage.Bytes/8, p.amounts[1]+p.amounts[1]/8
	return slices.ContainsFunc(t.givers, func(giver *node) bool {
		return slices.ContainsFunc(t.takers, func(taker *node) bool {
			return (taker.bytes()+bytes)/taker.share < giver.bytes()/giver.share ||
				load > 0 && (taker.amounts[1]+load)*giver.share < giver.amounts[1]*taker.share
		})
	})
}

// touchesPlaced reports whether ranges border on a keyspace that an operator has placed among
// others. They would become one range, and the planner could then move that keyspace away.
func touchesPlaced(ranges, others directory.Ranges) bool {
	return slices.ContainsFunc(others, func(placed directory.Range) bool {
		return placed.Hi-placed.Lo == 1 && slices.ContainsFunc(ranges, func(r directory.Range) bool { return r.Hi == placed.Lo || r.Lo == placed.Hi })
	})
}

// fillTransfer adds the most beneficial pieces while they are needed. It leaves the cluster as
// it was, and reports whether the transfer meets the need or is large enough to be worth a move.
func (c *cluster) fillTransfer(t *transfer, s *scale, needed func(tolerance int64) bool) (worth bool) {
	for left := slices.Clone(c.pieces(t.source, s)); needed(s.tolerance * 9 / 10); {
		at, best := -1, int64(0)
		for i := range left {
			gain := t.benefit(&left[i], s)
			if t.forSpace && t.source.weight > c.goal.weight/2 {
				gain = max(gain, int64(left[i].ranges.Size())*emptyParts/c.goal.weight+1)
			}
			if gain > best && c.allows(t, &left[i], s) && t.worthCopying(&left[i]) {
				at, best = i, gain
			}
		}
		if at < 0 {
			break
		}
		p := left[at]
		left = slices.Delete(left, at, at+1)
		t.ranges, t.moved, t.bytes, t.gain = t.ranges.Union(p.ranges), t.moved.plus(p.amounts, 1), t.bytes+p.usage.Bytes, t.gain+best
		t.slope = amounts{t.slope[0] - p.amounts[0]*t.curvature/256, t.slope[1] - p.amounts[1]*t.curvature/256}
		t.shift(p.amounts, int64(p.ranges.Size()), p.usage.Bytes, 1)
	}
	worth = t.gain > 0 && (!needed(s.tolerance) || max(t.moved[0], t.moved[1]) >= unit*min(s.tolerance, 100)/1000)
	t.shift(t.moved, int64(t.ranges.Size()), t.bytes, -1)
	return worth
}

// yield is the gain for each amount that is moved.
func (t *transfer) yield() int64 { return t.gain / max(1, t.moved[0]+t.moved[1]) }
