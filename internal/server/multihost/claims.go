package multihost

import (
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
)

// claims holds the last Progress from members of other groups, by group and sender.
// What f+1 members of the recorded configuration say is true.
type claims map[uint64]map[auth.PublicKey]*control.Progress

func (c claims) add(g *directory.Group, from auth.PublicKey, p *control.Progress) bool {
	if g == nil || g.Seats.Of(from) < 0 {
		return false
	}
	if c[g.ID] == nil {
		c[g.ID] = map[auth.PublicKey]*control.Progress{}
	}
	maps.DeleteFunc(c[g.ID], func(key auth.PublicKey, _ *control.Progress) bool { return g.Seats.Of(key) < 0 })
	c[g.ID][from] = p
	return true
}

// of returns the claims of a group's members, by seat.
func (c claims) of(g *directory.Group) (list []*control.Progress) {
	for _, member := range g.Seats.Members.Nodes {
		if p := c[g.ID][member.Key]; p != nil {
			list = append(list, p)
		}
	}
	return list
}

// prune keeps the claims about moves, and in group 0 those that the directory lacks.
func (c claims) prune(s *directory.Snapshot, keeper bool) {
	maps.DeleteFunc(c, func(id uint64, _ map[auth.PublicKey]*control.Progress) bool {
		g := s.Group(id)
		return g == nil || g.Orders.Move.Number == 0 &&
			(!keeper || !slices.ContainsFunc(c.of(g), func(p *control.Progress) bool { return p.Status.Number > g.Status.Number }))
	})
}

// confirmed reports whether f+1 members of a group make a claim.
func (c claims) confirmed(g *directory.Group, makes func(*control.Progress) bool) bool {
	return len(slices.DeleteFunc(c.of(g), func(p *control.Progress) bool { return !makes(p) })) >= g.Seats.Size().Weak()
}

// status returns the newest confirmed status, or zero.
func (c claims) status(g *directory.Group) (best directory.Status) {
	for _, p := range c.of(g) {
		if p.Status.Number > best.Number && c.confirmed(g, func(q *control.Progress) bool { return q.Status == p.Status }) {
			best = p.Status
		}
	}
	return best
}

// pages returns how many pages of a move its target is confirmed to have.
func (c claims) pages(target *directory.Group, move uint64) (best uint64) {
	for _, p := range c.of(target) {
		if p.Pages > best && c.confirmed(target, func(q *control.Progress) bool { return q.Status.Move == move && q.Pages >= p.Pages }) {
			best = p.Pages
		}
	}
	return best
}

// digest returns the confirmed digest of a page of a move, or zero.
func (c claims) digest(source *directory.Group, move, page uint64) wire.Digest {
	claimed := func(p *control.Progress) wire.Digest { return announced(p, move, page) }
	for _, p := range c.of(source) {
		if d := claimed(p); !d.IsZero() && c.confirmed(source, func(q *control.Progress) bool { return claimed(q) == d }) {
			return d
		}
	}
	return wire.Digest{}
}

// announced returns the digest that a member of the source gives for a page of a move, or zero.
func announced(p *control.Progress, move, page uint64) (d wire.Digest) {
	if p.Status.Move == move && page > p.Pages && page-p.Pages <= uint64(len(p.Digests)) {
		d = p.Digests[page-p.Pages-1]
	}
	return d
}

// holders returns the seats of the source that announce a page of a move with this digest.
func (c claims) holders(source *directory.Group, move, page uint64, digest wire.Digest) (seats quorum.Set) {
	for seat, member := range source.Seats.Members.Nodes {
		if p := c[source.ID][member.Key]; p != nil && announced(p, move, page) == digest {
			seats.Add(seat)
		}
	}
	return seats
}

// reporter paces the Progress that a replica sends.
type reporter struct {
	status, end     uint64 // of the last; end is the last page that it has or announces
	keeper, partner backoff
}

// report tells group 0 and the other group of a move what they have yet to act on.
func (n *Node) report(r *Replica, s *group.State) {
	if r.Host.Plane().Env().Seq < uint64(r.joined.Origin.Base.Seq) {
		return // it has yet to fetch the recovered state
	}
	p, x, m := s.Progress(), &r.report, s.Orders.Move
	p.Digests = p.Digests[:min(len(p.Digests), r.pages.pagesOffered(s))]
	if x.status != p.Status.Number {
		*x = reporter{status: p.Status.Number}
	}
	if end := p.Pages + uint64(len(p.Digests)); x.end != end { // the target need not hear of its own acknowledgements
		x.end, x.partner = end, backoff{}
	}
	if g := n.dir.Group(r.Group); r.Group != 0 && g != nil && g.Status.Number < p.Status.Number && x.keeper.due(&n.clock, second) {
		n.out.multicast(n.dir.Epoch.Members, r.Group, p)
	}
	switch p.Status.Phase {
	case directory.Sending, directory.Sealed, directory.Receiving:
		if partner := n.dir.Group(m.Source + m.Target - r.Group); partner != nil && x.partner.due(&n.clock, second/2) {
			n.out.multicast(partner.Seats.Members, r.Group, p)
		}
	}
}
