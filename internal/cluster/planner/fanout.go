package planner

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

const (
	// relayBytes is how much a move may carry for its target to pass on. Up to about this size,
	// starting a move and reporting on it take longer than copying.
	relayBytes = 256 << 20
	// maxRelayed, in mean groups, keeps such a move well below maxAmount.
	maxRelayed = 256
	// minFanOut is the number of shares from which fanning out takes fewer rounds than one move for each.
	minFanOut = 16
)

// gauge measures one figure as amounts do, with the floor of bytes, but without their bound.
type gauge struct {
	figure      int
	floor, mean int64 // of the whole hash space, and of a group
}

func (c *cluster) gauge(s *scale, i int) gauge {
	x := gauge{figure: i, mean: s.perGroup[i]}
	if i == 0 {
		x.floor, x.mean = s.floor[0], x.mean+s.floor[0]/int64(c.goal.groups)
	}
	return x
}

func (x gauge) of(u directory.Usage, positions int64) int64 {
	return figure(u, x.figure) + directory.Scale(x.floor, positions, directory.Space)
}

func (x gauge) group(g *group) int64 { return x.of(g.usage, max(g.weight, 0)) }

func (x gauge) complaint(g *group, s *scale) complaint {
	worst := judge(g.members, true, s.tolerance, figures{x.figure == 0, x.figure == 1})
	if x.spreads(g, s) {
		worst = worst.worse(complaint{excess: 1})
	}
	return worst
}

// heavy reports whether a group overloads its nodes with enough for several groups, and that
// consists of shards or of unused hash space. A bulky group with shards is heavy too.
func (x gauge) heavy(g *group, s *scale) bool {
	return (x.group(g) >= 2*x.mean || x.spreads(g, s)) && g.available && g.counted && (g.hasShards() || x.mostlyHashSpace(g)) && x.complaint(g, s).excess > 0
}

func (x gauge) mostlyHashSpace(g *group) bool { return figure(g.usage, x.figure) < x.group(g)/2 }

// fanOut lets each heavy group give up to half to an almost empty one, which passes that on in turn.
// A table then reaches G groups in log G rounds instead of G. Such an imbalance shows in the reports
// of the two groups alone, so it waits for no others.
func (c *cluster) fanOut(s *scale, x gauge) (reasons []directory.Reason) {
	var sources, targets []*group
	for _, g := range c.groups {
		if x.heavy(g, s) && !g.paused && g.free() {
			sources = append(sources, g)
		}
	}
	if len(sources) == 0 {
		return nil
	}
	for _, g := range c.groups {
		if x.group(g) < x.mean/2 && !g.paused && g.free() {
			targets = append(targets, g)
		}
	}
	slices.SortStableFunc(sources, func(a, b *group) int { return cmp.Compare(x.group(b), x.group(a)) })
	for _, source := range sources {
		if len(reasons) < maxPartners { // groups on the nodes of an earlier target come last
			targets = rank(targets)[x.figure]
		}
		worst := x.complaint(source, s)
		for at := 0; at < min(len(targets), maxPartners) && worst.excess > 0 && !source.moving && c.mayStart(1); at++ {
			if t := c.newTransfer(source, targets[at]); c.fillShare(t, s, x) {
				t.reason = worst.Reason
				reasons, targets = append(reasons, c.startTransfer(t)), slices.Delete(targets, at, at+1)
			}
		}
	}
	return reasons
}

// fansOutThrough reports whether group 0, which is to own nothing, should give all it has to one group
// that then fans out. That costs one more copy of its shards, and saves a move in sequence for each share.
func (c *cluster) fansOutThrough(first, target *group) bool {
	shares := first.weight / c.goal.weight
	lacksRoom := func(n *node) bool { return !n.hasRoom(first.usage.Bytes) } // one member's word is enough, because a lie only costs time
	return first.hasShards() && shares >= minFanOut && first.usage.Bytes <= shares*relayBytes && !slices.ContainsFunc(target.members, lacksRoom)
}

// fanningOut reports whether a heavy group is at work. Empty groups then wait for what it has,
// instead of taking from groups that have only their share.
func (c *cluster) fanningOut(s *scale, x gauge) bool {
	return slices.ContainsFunc(c.groups, func(g *group) bool { return x.heavy(g, s) && !g.free() })
}

// relayed returns how much a group should hand over: a whole number of equal shares.
func (x gauge) relayed(source *group) int64 {
	shares := max(2, (x.group(source)+x.mean/2)/x.mean)
	cheap := directory.Scale(shares, relayBytes, max(1, source.usage.Bytes))
	return x.group(source) / shares * max(1, min(shares/2, cheap, maxRelayed))
}

// fillShare gives a transfer the highest positions of its source, with about what it should hand over
// and a matching part of its hash space. It reports whether that lowers the score or relieves a bulky group.
//
// A source that is heavy because of its hash space keeps its keyspaces if the unused space is enough.
// Otherwise they go along, but never to the same nodes. Those get shards only to relieve a bulky group.
func (c *cluster) fillShare(t *transfer, s *scale, x gauge) bool {
	pieces := slices.SortedFunc(slices.Values(c.pieces(t.source, s)), func(a, b piece) int { return cmp.Compare(b.ranges[0].Lo, a.ranges[0].Lo) })
	if !x.mostlyHashSpace(t.source) {
		return (len(t.takers) > 0 || x.spreads(t.source, s)) && c.fillShareFrom(pieces, t, s, x)
	}
	unused := slices.DeleteFunc(slices.Clone(pieces), func(p piece) bool { return p.usage != directory.Usage{} })
	return c.fillShareFrom(unused, t, s, x) || (len(t.takers) > 0 && c.fillShareFrom(pieces, t, s, x))
}

func (c *cluster) fillShareFrom(pieces []piece, t *transfer, s *scale, x gauge) bool {
	t.relays, t.ranges, t.bytes = true, nil, 0
	want := x.relayed(t.source)
	space := directory.Scale(t.source.weight, want, x.group(t.source))
	amount := func(p piece) int64 { return x.of(p.usage, int64(p.ranges.Size())) }
	misfit := func(p piece) []int64 {
		off, offSpace := amount(p)-want, int64(p.ranges.Size())-space
		return []int64{max(off, -off) / (x.mean/16 + 1), max(offSpace, -offSpace)}
	}
	var taken, best piece
	for _, p := range pieces {
		taken = piece{taken.ranges.Union(p.ranges), taken.usage.Plus(p.usage), taken.amounts.plus(p.amounts, 1)}
		if amount(taken) > want+want/2 || !c.allows(t, &taken, s) || !t.source.hasShards() && !t.worthCopying(&taken) { // shards are passed on
			break
		}
		if slices.Compare(misfit(taken), misfit(best)) < 0 {
			best = taken
		}
	}
	t.ranges, t.moved, t.bytes = best.ranges, best.amounts, best.usage.Bytes
	return amount(best) > want/2 && (t.benefit(&best, s) > 0 || x.spreads(t.source, s))
}

// runAhead makes the moves and splits that need not wait for a quiet cluster, and reports whether more will follow.
func (c *cluster) runAhead(s *scale, counted figures) (reasons []directory.Reason, more bool) {
	if c.landing() {
		return nil, false
	}
	reasons = c.giveSpaceToSplit(s)
	for i := range counted {
		if counted[i] {
			reasons = append(reasons, c.fanOut(s, c.gauge(s, i))...)
		}
	}
	c.splitAhead(s, counted)
	return reasons, c.fanningOut(s, c.gauge(s, 0)) || counted[1] && c.fanningOut(s, c.gauge(s, 1))
}
