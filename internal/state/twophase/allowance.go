package twophase

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
)

// The bounds of an Allowance, in links.
const (
	MaxLinks = 8192
	MinLinks = 2 * NarrowParts // all parts of a transaction fit, unless it is wide; see FreeFor

	linksPerSecond = 2  // that an allowance regains by itself
	abandonShare   = 16 // an abandoned part costs one in so many of its links

	lightKeys   = 3 * 128 // the most that a part has under etcd's limits
	keysPerLink = 16      // beyond those; see weight

	// maxDeadlines is above the number of seconds in which the deadlines of counted parts can lie.
	maxDeadlines = 16
)

// What an aborted part has cost its cluster for each link, in the cost units of execution.
const (
	repeatUnits = 8    // in each reviewPeriod, for reading its record and repeating its notice
	fenceUnits  = 1024 // for storing and deleting a fence, and for the notices and statements about it
)

// Allowance bounds the unfinished transactions of one client key in one group.
//
// A part costs its client one operation, but the replicas must then see it through. A part has a
// link to each keyspace that it waits for, and each link can cause repeated notices and a fence in
// any group. The limits of a keyspace do not bound that, because a key can use any number of keyspaces.
//
// A busy client and one that will abandon its parts look the same at first, so the limit adapts
// like a congestion window:
//
//  1. The key's parts may have MaxLinks links in all, until they end or their deadlines have passed.
//  2. Each abandoned part lowers that limit by a fraction, and at least by its links, down to MinLinks.
//     A part that is cancelled only after it was urged has caused fences too, and lowers it by its links.
//  3. Each committed part raises it by its links, and it also rises slowly with time.
//
// For example, a gateway that crashes amid 20 transactions still has 2,200 links. A key that abandons
// 100 parts is left with 64, and doubles that with each round of transactions that it completes.
//
// The zero value is that of a new key. Times are the clocks', in milliseconds.
type Allowance struct {
	lost     int64       // MaxLinks less the limit
	regained int64       // the second up to which time has raised the limit
	open     []openLinks // in the order of their first use; at most maxDeadlines
}

// openLinks counts the links whose deadlines lie in one second. They lapse together, so parts that
// wait for a lost group, or whose keyspace has moved away, do not count for ever.
type openLinks struct{ second, count int64 }

// Code implements codec.Value.
func (a *Allowance) Code(c *codec.Coder) {
	codec.Numbers(c, &a.lost, &a.regained)
	codec.List(c, &a.open, maxDeadlines, func(o *openLinks, c *codec.Coder) { codec.Numbers(c, &o.second, &o.count) })
}

// Advance applies the time that has passed. It must precede the other methods.
func (a *Allowance) Advance(now int64) {
	second := now / 1000
	if second > a.regained || second < a.regained-Window/1000 { // the clocks may have been set back
		a.lost, a.regained = max(a.lost-linksPerSecond*max(second-a.regained, 0), 0), second
	}
	a.open = slices.DeleteFunc(a.open, func(o openLinks) bool {
		return o.second < second-overdueAfter/1000 || o.second > second+(Window+overdueAfter)/1000
	})
}

// Free returns how many more links the key may have. It is negative above the limit.
func (a *Allowance) Free() int {
	free := MaxLinks - a.lost
	for _, o := range a.open {
		free -= o.count
	}
	return int(free)
}

// FreeFor is Free for the parts of a transaction of so many keyspaces. However low the limit has
// fallen, it leaves room for one such transaction, or a key whose wide transaction has timed out
// could never commit another. Narrow parts, which cost their sender far fewer bytes, get no such room.
func (a *Allowance) FreeFor(width int) int {
	return a.Free() + max(2*width-int(MaxLinks-a.lost), 0)
}

// count adds the links of a part, or removes them if the number is negative.
func (a *Allowance) count(id ID, links int) {
	second := id.Deadline / 1000
	if at := slices.IndexFunc(a.open, func(o openLinks) bool { return o.second == second }); at >= 0 {
		a.open[at].count = max(a.open[at].count+int64(links), 0)
	} else if links > 0 && len(a.open) < maxDeadlines {
		a.open = append(a.open, openLinks{second, int64(links)})
	}
}

func (a *Allowance) raise(links int) { a.lost = max(a.lost-int64(links), 0) }

func (a *Allowance) lower(links int) { a.lowerBy(max((MaxLinks-a.lost)/abandonShare, int64(links))) }

func (a *Allowance) lowerBy(links int64) { a.lost = min(a.lost+links, MaxLinks-MinLinks) }

// Links returns the number of keyspaces for which the part of one of them waits.
func (m *Manifest) Links(keyspace string) int {
	if m.Parts[0].Keyspace == keyspace {
		return len(m.Parts) - 1
	}
	return 1
}

// Clients is what a group knows about client keys, across all its keyspaces.
type Clients interface {
	// Allowance returns that of a key as of the present slot. The group keeps the changes to it.
	Allowance(client [32]byte) *Allowance
	// MayWrite reports whether a key could send a part to a keyspace.
	MayWrite(client [32]byte, keyspace string) bool
	// Bill charges a key for work outside its requests, in cost units. No result depends on it.
	Bill(client [32]byte, units int)
	// Measure runs work for which the present request is not charged, and returns its cost.
	Measure(work func()) (units int)
}

// noClients stands in for the group of a ledger that has none. It keeps nothing, and allows everything.
type noClients struct{}

func (noClients) Allowance([32]byte) *Allowance  { return new(Allowance) }
func (noClients) MayWrite([32]byte, string) bool { return true }
func (noClients) Bill([32]byte, int)             {}

func (noClients) Measure(work func()) int {
	work()
	return 0
}

// exceedsRights reports whether a manifest names a keyspace in which its client can never have a
// part. Such a transaction could only end with a fence there.
func (l *Ledger) exceedsRights(m *Manifest) bool {
	return l.Bounded && slices.ContainsFunc(m.Parts, func(p Member) bool { return !l.Clients.MayWrite(m.Client, p.Keyspace) })
}

func (l *Ledger) exceedsAllowance(m *Manifest) bool {
	return l.Bounded && l.Clients.Allowance(m.Client).FreeFor(len(m.Parts)) < m.Links(l.Keyspace)
}

// weight returns the links that a large part takes beside its own. One slot may decide all prepared parts of a
// client key, and must then write and unlock all their keys. A part needs no room for its weight, so any size can commit.
func (l *Ledger) weight(keys []Key) int {
	if !l.Weighs {
		return 0
	}
	return max(len(keys)-lightKeys, 0) / keysPerLink
}

// settleLinks returns the links of a part that ends to its client, and bills the client for an abort.
func (l *Ledger) settleLinks(r *record, p storedPart, o Outcome) {
	a, links := l.Clients.Allowance(p.client), len(r.peers)
	a.count(r.id, -links-l.weight(p.Keys))
	if o != Aborted {
		a.raise(links)
		return
	}
	units := repeatUnits * int(min(max(l.Present-r.since, 0), Window)/reviewPeriod)
	if r.urged != 0 || l.Time > r.id.Deadline {
		units += fenceUnits
		switch {
		case r.excused || l.unansweredFor(r, silentAfter): // a lost group may be the cause
		case !r.cancelled:
			a.lower(links)
		case r.urged != 0: // its fences are on their way, but a correct client under contention cancels late too
			a.lowerBy(int64(links))
		}
	}
	l.Clients.Bill(p.client, links*units)
}
