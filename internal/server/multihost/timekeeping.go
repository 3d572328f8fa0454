package multihost

import (
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost/groupclock"
)

// Corrections say, by group, how many milliseconds a node adds to its host's clock.
type Corrections map[uint64]int64

// timekeeper connects the clocks of a node's replicas to the network and the disk. Each group has
// its own time, because each has its own limit on liars.
type timekeeper struct {
	*env

	host      int64           // the host's clock; 0 before the first round
	readAt    message.Ticks   // when it was read
	saved     Corrections     // as last given to Options.SaveCorrections
	questions []clockQuestion // of this round, at most one for each member of each group
}

type clockQuestion struct {
	replica *Replica
	from    auth.PublicKey
	nonce   uint64
}

// Now returns the replica's time in Unix milliseconds, as of the last round.
func (r *groupSeat) Now() int64 { return r.time.Now() }

// Correction returns how many milliseconds the replica adds to its host's clock.
func (r *groupSeat) Correction() int64 { return r.time.Correction() }

// newClock returns the clock of a replica. One that joins a running node starts at that node's time.
func (k *timekeeper) newClock(group uint64) *groupclock.Clock {
	correction := k.clock.wall - k.host
	// A larger correction was for a broken clock, which a reboot has probably set.
	if saved := k.saved[group]; k.host == 0 && -groupclock.MaxSpread <= saved && saved <= groupclock.MaxSpread {
		correction = saved
	}
	c := groupclock.New(correction)
	if k.o.SaveCorrections != nil || correction != 0 {
		c.Suspect()
	}
	return c
}

// suspectClocks returns a handler of events that starts a poll when the replica rejects the time of
// a batch. It passes all events on to next, which may be nil.
func suspectClocks(c *groupclock.Clock, next func(pbft.Event)) func(pbft.Event) {
	return func(e pbft.Event) {
		if e.Reason == message.ReasonTime {
			c.Suspect()
		}
		if next != nil {
			next(e)
		}
	}
}

// onPacket handles a poll or an answer to one, and reports whether the packet was either. r may be nil.
func (k *timekeeper) onPacket(r *Replica, from auth.PublicKey, p control.Packet) bool {
	poll, ok := control.ClockPollOf(p.Nonce)
	if !ok || r == nil || !slices.Contains(r.Config.Members, from) {
		return ok && k.dir.NodeOf(from) != nil // Vitals would pass this host's clock off as a member's time
	}
	var reading groupclock.Reading
	switch m := p.Body.(type) {
	case *control.GetVitals:
		if poll.Alert {
			r.time.Alerted()
		}
		k.questions = slices.DeleteFunc(k.questions, func(q clockQuestion) bool { return q.replica == r && q.from == from })
		k.questions = append(k.questions, clockQuestion{r, from, p.Nonce})
		return true
	case *control.Clock:
		reading = groupclock.Reading(*m)
	default:
		return false
	}
	if poll.Boot == uint8(k.out.boot) {
		r.time.Receive(r.source(from).Replica, poll.Serial, reading)
	}
	return true
}

// step lets a replica's clock act on its poll, and reports whether its time has changed.
func (k *timekeeper) step(r *Replica) bool {
	before := r.Now()
	if q, ask := r.time.Step(); ask {
		nonce := control.ClockPoll{Boot: uint8(k.out.boot), Serial: q.Serial, Alert: q.Alert}.Nonce()
		for _, member := range r.Members.Nodes {
			if member.Key != k.key {
				k.out.send(member, control.Packet{Group: r.Group, Nonce: nonce, Body: &control.GetVitals{}})
			}
		}
	}
	return r.Now() != before
}

// answer replies to the polls of this round, with a time that was read after they arrived.
func (k *timekeeper) answer() {
	for _, q := range k.questions {
		reading := control.Clock(q.replica.time.Reading())
		k.out.reply(q.from, control.Packet{Group: q.replica.Group, Nonce: q.nonce, Body: &reading})
	}
	k.questions = nil
}

// save passes the corrections to the driver if one has changed measurably, or has ended.
func (k *timekeeper) save(replicas []*Replica) {
	if k.o.SaveCorrections == nil || !slices.ContainsFunc(replicas, k.unsaved) {
		return
	}
	before := k.saved
	k.saved = Corrections{}
	for _, r := range replicas {
		if r.Host != nil && r.Correction() != 0 {
			k.saved[r.Group] = r.Correction()
		} else if r.recovering() && before[r.Group] != 0 {
			k.saved[r.Group] = before[r.Group]
		}
	}
	k.o.SaveCorrections(maps.Clone(k.saved))
}

func (k *timekeeper) unsaved(r *Replica) bool {
	if r.Host == nil {
		return false
	}
	change := r.Correction() - k.saved[r.Group]
	return max(change, -change) > groupclock.Resolution || change != 0 && r.Correction() == 0
}

// pollsClocks reports whether a replica can compare its time with those of the other members.
func (n *Node) pollsClocks(r *Replica) bool {
	return !n.stopped && !r.Host.Plane().Retired()
}

// readClocks gives every replica's clock the host's readings.
func (n *Node) readClocks(now message.Ticks, host int64) {
	n.timekeeper.readAt, n.timekeeper.host = now, host
	for r := range n.Replicas {
		r.time.Advance(int64(now)*tickMillis, host)
	}
	n.setControlTime()
}

// setControlTime gives the control plane the time of the node's first group. Only the duties of
// group 0 need an exact time, and that group comes first.
//
// This time also dates the node's sessions with its other groups, and starts its new replicas. A group
// with more than f liars must not stop those, so only group 0 may take it far from the host's clock.
func (n *Node) setControlTime() {
	n.clock.wall = n.timekeeper.host
	for r := range n.Replicas {
		if r.Group == 0 || max(r.Correction(), -r.Correction()) <= groupclock.MaxSpread {
			n.clock.wall = r.Now()
		}
		break
	}
}

// keepTime does the clocks' work at the end of a round.
func (n *Node) keepTime() {
	for r := range n.Replicas {
		if n.pollsClocks(r) && n.timekeeper.step(r) {
			r.Host.Plane().SetWall(r.Now())
			n.setControlTime()
			n.clock.soon() // see group.State.ClockStatement
		}
	}
	n.timekeeper.answer()
	n.timekeeper.save(n.replicas)
}
