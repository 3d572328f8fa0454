package multihost

import (
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/pbft"
)

const (
	// generationLength is the least time for which a notice waits for those of other senders,
	// whose repetitions are not in step.
	generationLength = 5 * second
	// Bounds on the notices of one generation that no open transaction wants yet. Those that one
	// wants are bounded by the transactions, so a liar cannot crowd them out.
	maxEarly, maxEarlyOfSender = 1 << 15, 1 << 13
	// nudgePause is between two requests that only advance agreed time.
	nudgePause = second / 4
)

// incoming collects the notices of other groups' members until this member has stated them.
type incoming struct {
	young, old map[twophase.Link]*evidence
	agedAt     pbft.Ticks
	early      map[auth.PublicKey]int // by sender, in young
	allEarly   int
	askUntil   pbft.Ticks // until then a vote may have been dropped for lack of room

	ready   []twophase.Link // that f+1 senders agree on, in that order
	state   timer           // when to state them
	nudge   bool            // agreed time has to pass a deadline
	nudgeAt pbft.Ticks      // when that may be asked for again

	speaker speaker
	carrier *pbft.Request // the last Notify; only one is pending at a time, so that they batch
}

// evidence is what senders have said on one link.
type evidence struct {
	words     []word // the last of each sender
	confirmed bool   // f+1 of one group agree on kind
	kind      twophase.Kind
	queued    bool // it is in incoming.ready
}

type word struct {
	sender auth.PublicKey
	group  uint64
	kind   twophase.Kind
}

// hear notes what a member of a group says. Only its present members count.
func (e *evidence) hear(w word, g *directory.Group) {
	e.words = slices.DeleteFunc(e.words, func(old word) bool {
		return old.group == g.ID && (old.sender == w.sender || g.Seats.Of(old.sender) < 0)
	})
	e.words = append(e.words, w)
	equal := 0
	for _, other := range e.words {
		if other.group == w.group && other.kind == w.kind {
			equal++
		}
	}
	if equal >= g.Seats.Size().Weak() {
		e.confirmed, e.kind = true, w.kind
	}
}

func (in *incoming) find(l twophase.Link) *evidence {
	if e := in.young[l]; e != nil {
		return e
	}
	return in.old[l]
}

// age forgets what has waited for too long. Senders repeat what still matters.
func (in *incoming) age(now pbft.Ticks) {
	if in.young == nil || now >= in.agedAt+generationLength {
		in.young, in.old, in.agedAt = map[twophase.Link]*evidence{}, in.young, now
		in.early, in.allEarly = map[auth.PublicKey]int{}, 0
		in.ready = slices.DeleteFunc(in.ready, func(l twophase.Link) bool { return in.old[l] == nil })
	}
}

// admits reports whether to keep a notice on a new link.
func (in *incoming) admits(sender auth.PublicKey, standing twophase.Standing, now pbft.Ticks) bool {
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

// review queues a link to be stated, if it is confirmed.
func (in *incoming) review(l twophase.Link, now pbft.Ticks) {
	e := in.find(l)
	if e == nil || !e.confirmed {
		return
	}
	if !e.queued {
		e.queued, in.ready = true, append(in.ready, l)
	}
	if e.kind == twophase.Finished {
		now += lazyDelay
	}
	in.state.by(now)
}

// due returns when the member should submit its next Notify. The execution of the last one needs no timer.
func (in *incoming) due(p host.Plane) pbft.Ticks {
	if at := in.state.at(); at != never && (in.carrier == nil || !p.Holds(in.carrier)) {
		return at
	}
	return never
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

func (r *Replica) ledgers() ledgers { return ledgers{r.Host.Plane(), map[string]*twophase.Ledger{}} }

func (n *Node) seat(r *Replica) twophase.Seat {
	return twophase.Seat{Group: r.Group, Epoch: r.Config.Epoch, Size: r.Config.Size(), Index: slices.Index(r.Config.Members, n.key)}
}

// onNotices takes notices from a member of the group that owns their keyspaces, and answers repeated ones.
func (n *Node) onNotices(r *Replica, from auth.PublicKey, m *control.Notices) {
	g, in, ledgers, seat := n.dir.Group(m.Sender), &r.incoming, r.ledgers(), n.seat(r)
	if g == nil || g.Seats.Of(from) < 0 || r.Host.Plane().Retired() || seat.Index < 0 {
		return
	}
	in.age(n.clock.now)
	var answers []twophase.Notice
	for _, notice := range m.List {
		l := ledgers.of(notice.To)
		if l == nil || !slices.Contains(n.servers(notice.From), g.ID) {
			continue
		}
		if m.Repeat {
			answers = n.answerNotice(in, l, notice, answers)
		}
		if notice.Kind == twophase.Ask {
			continue
		}
		e := in.find(notice.Link)
		if e == nil && in.admits(from, l.Standing(notice, seat), n.clock.now) {
			e = &evidence{}
			in.young[notice.Link] = e
		}
		if e != nil {
			e.hear(word{from, g.ID, notice.Kind}, g)
			in.review(notice.Link, n.clock.now)
		}
	}
	if len(answers) > 0 {
		n.send(g.Seats.Members.Nodes[g.Seats.Of(from)], control.Packet{Group: g.ID, Body: &control.Notices{Sender: r.Group, List: answers}})
	}
}

// answerNotice adds the answer to a notice. If only the group's idleness keeps the deadline from
// passing, it has a slot ordered, and answers the next repetition.
func (n *Node) answerNotice(in *incoming, l *twophase.Ledger, notice twophase.Notice, answers []twophase.Notice) []twophase.Notice {
	if answer, ok := l.Answer(notice); ok {
		return append(answers, answer)
	}
	if l.Time <= notice.Deadline && notice.Deadline < n.clock.wall {
		in.nudge = true
		in.state.by(max(n.clock.now, in.nudgeAt))
	}
	return answers
}

// stateNotices submits the confirmed notices that the group still wants.
func (n *Node) stateNotices(r *Replica) {
	in, ledgers, seat := &r.incoming, r.ledgers(), n.seat(r)
	if in.due(r.Host.Plane()) > n.clock.now {
		return
	}
	var op control.Notify
	for ; len(in.ready) > 0 && len(op.List) < control.MaxNotices; in.ready = in.ready[1:] {
		link := in.ready[0]
		e, l := in.find(link), ledgers.of(link.To)
		if e == nil || !e.confirmed || l == nil {
			continue
		}
		notice := twophase.Notice{Link: link, Kind: e.kind}
		switch e.queued = false; l.Standing(notice, seat) {
		case twophase.Early: // it is reviewed again when the keyspace prepares its part
			continue
		case twophase.Wanted:
			op.List = append(op.List, notice)
		}
		delete(in.young, link)
		delete(in.old, link)
	}
	if in.state = (timer{}); len(in.ready) > 0 {
		in.state.by(n.clock.now)
	}
	if len(op.List) > 0 || in.nudge {
		in.nudge, in.nudgeAt = false, n.clock.now+nudgePause
		epoch := r.Host.Plane().Env().Epoch
		in.carrier = n.request(&in.speaker, &epoch, &op)
	}
}
