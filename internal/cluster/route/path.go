package route

import (
	"bytes"
	"cmp"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Intervals in ticks. Each doubles from its minimum until an operation is answered.
const (
	minSwitch, maxSwitch   = 1, 16    // from f+1 refusals to the next attempt
	minRefresh, maxRefresh = 3, 100   // between two requests for the route
	minTimeout, maxTimeout = 100, 400 // without an answer, before the route is in doubt
)

// backoff is the last of a series of intervals, or 0 before the first.
type backoff message.Ticks

func (b *backoff) next(least, most message.Ticks) message.Ticks {
	*b = flow.Backoff(*b, backoff(least), backoff(most))
	return message.Ticks(*b)
}

// Path chooses the group for one keyspace. During a move it alternates between the
// source and the target, so it finds the target open before the directory says so.
type Path struct {
	table      *Table
	keyspace   []byte
	pinned     uint64 // the group, for the cluster keyspace
	generation uint64 // of the table when the next three fields were chosen
	owner      *Group // nil: no known group claims the keyspace
	group      *Group // in use
	other      *Group // the other group of a move, or nil

	refused, denied quorum.Set // seats of group
	doubted         bool       // a refresh is due

	switchAt, refreshAt, timeoutAt message.Ticks // 0: not scheduled
	refreshedAt                    message.Ticks
	switches, refreshes, timeouts  backoff
	turn                           int
}

// Path returns a new path to a keyspace's owner. The cluster keyspace means group 0.
func (t *Table) Path(keyspace []byte) *Path { return &Path{table: t, keyspace: keyspace} }

// Pinned returns a new path to the cluster keyspace of one group.
func (t *Table) Pinned(group uint64) *Path {
	return &Path{table: t, keyspace: pbft.ClusterKeyspace, pinned: group}
}

// IsPinned reports whether the path always leads to the same group.
func (p *Path) IsPinned() bool { return bytes.Equal(p.keyspace, pbft.ClusterKeyspace) }

// Group returns the group to send to. Any call on the path or its table may change it.
func (p *Path) Group() *Group {
	t := p.table
	if p.generation == t.generation {
		return p.group
	}
	p.generation = t.generation
	last, position := t.groups[0], directory.Position(p.keyspace)
	if p.group != nil {
		last = cmp.Or(t.groups[p.group.Config.Group], last) // a successor cluster may lack the group
	}
	var target *Group
	if p.IsPinned() {
		p.owner = t.groups[p.pinned]
	} else if p.owner = t.owner(position); p.owner != nil {
		target = t.target(p.owner, position)
	}
	if last == target {
		p.use(target, p.owner)
	} else {
		p.use(cmp.Or(p.owner, last), target)
	}
	return p.group
}

func (p *Path) use(g, other *Group) {
	if p.group == nil || p.group.Config != g.Config {
		p.refused, p.denied, p.switchAt, p.timeoutAt = 0, 0, 0, 0
	}
	p.group, p.other = g, other
}

// Known reports whether Group comes from a usable route. New operations should wait for one.
func (p *Path) Known() bool {
	p.Group()
	return p.owner != nil && (p.IsPinned() || p.owner.version >= p.table.Floor)
}

// IsMoving reports whether the table knows of a move of the keyspace that has not ended.
func (p *Path) IsMoving() bool {
	p.Group()
	return p.other != nil
}

// Refused takes a node's Refusal, and the group of its packet.
func (p *Path) Refused(from auth.PublicKey, group uint64, r *control.Refusal) {
	g, named := p.Group(), len(r.Keyspace) > 0
	switch seat := g.Seat(from); {
	case seat < 0, named && !bytes.Equal(r.Keyspace, p.keyspace):
	case group != g.Config.Group && (!named || p.IsPinned()):
	case r.Reason == control.NotServed:
		p.refused.Add(seat)
	case r.Reason == control.Denied:
		p.denied.Add(seat)
	default:
		p.doubted = p.doubted || p.other == nil // throttling announces a move
	}
}

// Stray notes that a node has answered this keyspace's session in the name of another group.
func (p *Path) Stray(from auth.PublicKey) {
	p.Refused(from, p.Group().Config.Group, &control.Refusal{Reason: control.NotServed})
}

// Doubt asks for a refresh.
func (p *Path) Doubt() { p.doubted = true }

// Answered notes that the group has completed an operation. Refusals still count,
// because they may be newer, and each may stand for a dropped watch.
func (p *Path) Answered() {
	p.timeoutAt, p.switches, p.timeouts = 0, 0, 0
	if !p.group.Guessed && p.refreshes > 0 {
		p.refreshes, p.refreshAt = 0, p.refreshedAt+minRefresh
	}
}

// Situation is what the driver tells Step.
type Situation struct {
	Waiting bool // requests or reads are outstanding; a watch does not count
	Lost    bool // the group is needed, and fewer than a quorum of its members can be reached
}

// Action is what the driver must do after Step, besides following Group.
type Action struct {
	// Refresh, if not nil, goes to one reachable node: number Turn, modulo their count.
	Refresh *control.GetRoute
	Turn    int
	Explore bool // connect to more of the table's nodes
	Resend  bool // members have dropped requests or the watch: call session.Client.Resend
	Wake    bool // Step is wanted at the next tick even if nothing is outstanding
}

// Step makes the decisions that are due. Call it at every tick while anything is outstanding.
func (p *Path) Step(now message.Ticks, s Situation) (a Action) {
	weak := p.Group().Config.Size().Weak()
	if p.switchAt == 0 && (p.refused|p.denied).Len() >= weak {
		p.switchAt, p.doubted = now+p.switches.next(minSwitch, maxSwitch), true
	}
	if !s.Waiting && !s.Lost {
		p.timeoutAt = 0
	} else if p.timeoutAt == 0 {
		p.timeoutAt = now + p.timeouts.next(minTimeout, maxTimeout)
	}
	switch {
	case p.switchAt != 0 && now >= p.switchAt:
		if p.other != nil && p.refused.Len() >= weak {
			p.use(p.other, p.group)
		}
		p.refused, p.denied, p.switchAt, a.Resend = 0, 0, 0, true
	case p.timeoutAt != 0 && now >= p.timeoutAt:
		if p.other != nil {
			p.use(p.other, p.group)
		}
		p.timeoutAt, p.doubted = 0, true
	}
	incomplete := !p.Known() || p.group.Guessed
	if (p.doubted || s.Lost || s.Waiting && incomplete) && now >= p.refreshAt {
		a.Refresh, a.Turn, a.Explore = p.Request(), p.turn, s.Lost || p.refreshes >= minRefresh<<min(weak, 4)
		p.doubted, p.turn = false, p.turn+1
		p.refreshedAt, p.refreshAt = now, now+p.refreshes.next(minRefresh, maxRefresh)
	}
	a.Wake = p.doubted || p.switchAt != 0
	return a
}

// Request returns the message that asks any node for this path's route.
func (p *Path) Request() *control.GetRoute {
	m := &control.GetRoute{Epoch: p.table.groups[0].Config.Epoch, Keyspace: p.keyspace}
	if p.table.certified != nil {
		m.Policy = p.table.certified.Number
	}
	return m
}
