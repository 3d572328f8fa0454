package multihost

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// This file decides which notices from other groups a member believes. A notice is a message of two-phase
// commit from one keyspace to another, such as a vote or a decision, and a link is one direction between two
// keyspaces of one transaction.
//
// Any single sender may lie. If its word were enough, it could forge a decision and make one keyspace commit
// while another aborts [I20]. It could also fill this node's memory with notices about transactions that do not
// exist. So a member does the following:
//
//  1. It accepts a notice only from a member of a group that owns the sending keyspace, or is receiving it in a
//     move.
//  2. It keeps each sender's last notice on each link, and discards those of senders that have left their
//     group. Once f+1 members of one group agree, at least one of them is correct, and the notice is
//     "confirmed". stating.go then submits it to this group's order.
//  3. A notice is "early" if the receiving keyspace has not yet prepared its own part of the transaction. Early
//     notices are kept only within bounds, for each sender and in total.
//  4. It keeps notices in two generations, and drops the older one when the younger is at least 5 s old. That
//     loses nothing for good, because senders repeat what has had no effect (repeater.go).
//  5. It answers a repeated or urgent notice with the vote or the decision that its own keyspace has, if any.
//
// For example, the coordinator's group has four members (f = 1). A liar among them sends a decision to abort,
// and a correct member sends the real decision, to commit. Neither is confirmed. When a second correct member
// sends the decision to commit, that is confirmed, and the liar's notice never has an effect.
//
// See docs/internals/protocol/transactions.md.

const (
	// generationLength is the least time for which a notice is kept. It must be long enough for f+1 senders to
	// repeat the notice, which they do at different moments.
	generationLength = 5 * second
	// Bounds on the early notices of one generation. Notices that an open transaction needs do not count, so a liar
	// cannot crowd them out. The number of open transactions bounds those.
	maxEarly, maxEarlyOfSender = 1 << 15, 1 << 13
)

// incoming collects the notices of other groups' members until this member has stated them.
type incoming struct {
	young, old map[twophase.Link]*evidence
	agedAt     message.Ticks
	early      map[auth.PublicKey]int // by sender, in young
	allEarly   int
	askUntil   message.Ticks // until then a vote may have been dropped for lack of room
}

// evidence is what senders have said on one link.
type evidence struct {
	words     []word // the last of each sender
	confirmed bool   // f+1 of one group agree on kind and second
	kind      twophase.Kind
	second    int64
	queued    bool // it is in stating.ready or stating.deferred
}

type word struct {
	sender auth.PublicKey
	group  uint64
	kind   twophase.Kind
	second int64
}

// hear notes what a member of a group says. Only its present members count.
func (e *evidence) hear(w word, g *directory.Group) {
	e.words = slices.DeleteFunc(e.words, func(old word) bool {
		return old.group == g.ID && (old.sender == w.sender || g.Seats.Of(old.sender) < 0)
	})
	e.words = append(e.words, w)
	equal := 0
	for _, other := range e.words {
		if other.group == w.group && other.kind == w.kind && other.second == w.second {
			equal++
		}
	}
	if equal >= g.Seats.Size().Weak() {
		e.confirmed, e.kind, e.second = true, w.kind, w.second
	}
}

func (in *incoming) find(l twophase.Link) *evidence {
	if e := in.young[l]; e != nil {
		return e
	}
	return in.old[l]
}

// age forgets what has waited for too long, and reports whether it has. Senders repeat what still matters.
func (in *incoming) age(now message.Ticks) (aged bool) {
	if aged = in.young == nil || now >= in.agedAt+generationLength; aged {
		in.young, in.old, in.agedAt = map[twophase.Link]*evidence{}, in.young, now
		in.early, in.allEarly = map[auth.PublicKey]int{}, 0
	}
	return aged
}

// admits reports whether to keep a notice on a new link.
func (in *incoming) admits(sender auth.PublicKey, standing twophase.Standing, now message.Ticks) bool {
	if standing != twophase.Early {
		return standing == twophase.Wanted
	}
	if in.allEarly == maxEarly || in.early[sender] == maxEarlyOfSender {
		in.askUntil = now + second // a vote that waits for longer is repeated
		return false
	}
	in.early[sender]++
	in.allEarly++
	return true
}

func (in *incoming) forget(l twophase.Link) {
	delete(in.young, l)
	delete(in.old, l)
}

// ledgers reads each keyspace's ledger once. It is valid until the next slot.
type ledgers struct {
	plane host.Plane
	read  map[string]*twophase.Ledger
}

func (c *ledgers) of(keyspace string) *twophase.Ledger {
	l, ok := c.read[keyspace]
	if !ok {
		l = c.plane.Ledger(keyspace)
		c.read[keyspace] = l
	}
	return l
}

func (ex *noticeExchange) ledgers() ledgers {
	return ledgers{ex.Host.Plane(), map[string]*twophase.Ledger{}}
}

func (ex *noticeExchange) seat() twophase.Seat {
	return twophase.Seat{Group: ex.Group, Epoch: ex.Config.Epoch, Size: ex.Config.Size(), Index: slices.Index(ex.Config.Members, ex.key)}
}

// onNotices takes notices from a member of the group that owns their keyspaces, and answers repeated ones.
func (ex *noticeExchange) onNotices(from auth.PublicKey, m *control.Notices) {
	g, in, ledgers, seat := ex.dir.Group(m.Sender), &ex.incoming, ex.ledgers(), ex.seat()
	if g == nil || g.Seats.Of(from) < 0 || ex.Host.Plane().Retired() || seat.Index < 0 {
		return
	}
	if in.age(ex.clock.now) {
		ex.stating.prune(in)
	}
	if m.Urgent {
		ex.contention.anyway = ex.clock.now + hurryFor
	}
	var answers []twophase.Notice
	for _, notice := range m.List {
		e := in.find(notice.Link)
		if e != nil && e.queued && e.kind == notice.Kind && !m.Repeat && !notice.Kind.Urgent() {
			continue // f+1 others have said so already
		}
		l := ledgers.of(notice.To)
		if l == nil || !slices.Contains(ex.servers(notice.From), g.ID) {
			continue
		}
		if !l.Fair {
			notice.Kind = notice.Kind.Plain()
		}
		if m.Repeat || notice.Kind.Urgent() {
			answers = ex.answerNotice(l, notice, answers)
		}
		if notice.Kind == twophase.Ask {
			continue
		}
		if e != nil && m.Repeat && l.Standing(notice, seat) == twophase.Useless {
			continue // f+1 members that are cut off may repeat an outdated notice for ever, and must not displace the next
		}
		if e == nil && in.admits(from, l.Standing(notice, seat), ex.clock.now) {
			e = &evidence{}
			in.young[notice.Link] = e
		}
		if e != nil {
			e.hear(word{from, g.ID, notice.Kind, notice.Second}, g)
			ex.review(notice.Link, ex.clock.now)
		}
	}
	if len(answers) > 0 {
		ex.out.send(g.Seats.Members.Nodes[g.Seats.Of(from)], control.Packet{Group: g.ID, Body: &control.Notices{Sender: ex.Group, List: answers}})
	}
}

// answerNotice appends the answer to a notice, if the ledger has one. Some answers are possible only once
// agreed time has passed the transaction's deadline, and agreed time stands still in an idle group. The member
// then schedules an empty Notify to advance it, and answers the next repetition.
func (ex *noticeExchange) answerNotice(l *twophase.Ledger, notice twophase.Notice, answers []twophase.Notice) []twophase.Notice {
	if answer, ok := l.Answer(notice); ok {
		return append(answers, answer)
	}
	if l.Time <= notice.Deadline && notice.Deadline < ex.Now() {
		ex.stating.nudge.by(max(ex.clock.now, ex.stating.submitted+nudgePause))
	}
	return answers
}
