package subscription

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
)

// Options define a subscription in one group.
type Options struct {
	Config   *message.Config // the epoch in which it opens
	Nonce    uint64          // never used before by the client's key
	Keyspace []byte
	Op       []byte         // see Opening
	Ranges   []changes.Span // likewise
	Window   int            // from MinWindow to MaxWindow
	From     int64          // the first revision to deliver, from 1 to MaxFrom
	Order    []int          // all seats, best sender first
	Progress bool           // the caller wants to learn the revision at every renewal, even while nothing happens
}

// State is the state of a Subscriber.
type State uint8

// The states, in the order in which they follow each other. Open may be skipped.
const (
	Connecting State = iota
	Open
	Over // what it has verified can still be taken
)

// Effects are what a Subscriber leaves for its caller, who empties the lists.
type Effects struct {
	Sends         []message.Send
	Accused       []int // seats of senders whose events f+1 equal marks have contradicted
	SenderChanges int
	AskEpochs     bool // the members have entered an epoch that the caller is to verify, and to pass to Follow
}

// Subscriber is the client's half of one subscription. Its caller passes it what the members
// send, and calls Step after each call of another method and when Due says so. It must call
// Follow when the members change.
type Subscriber struct {
	Effects
	o      Options
	size   quorum.Size
	state  State
	now    message.Ticks
	grant  wire.Digest // on which q members agreed
	seats  []seat
	ledger ledger
	roles  roles

	serial   uint64 // of the last request
	timers   timers
	wanted   int64 // see Reach
	taken    int64 // the revision up to which the caller has taken events
	unacked  int   // cost of the events that it has finished with, and that the members still keep
	acked    int64 // the revision up to which it has finished
	lastCost int   // of what Take returned last
}

// seat is what a subscriber knows of one member.
type seat struct {
	state    seatState
	granted  bool        // it has opened the subscription at some time
	grant    wire.Digest // if so
	openedAs uint64      // the serial of the last opening that it was sent
	present  int64       // the keyspace's revision, as it last told
	heard    bool        // since the last renewal
	lasts    bool        // see Update.Lasts
	role     Role        // as it was last told
	turn     uint64      // likewise
	epoch    uint64      // the latest in which it has sent an update
	outdated bool        // it or the subscriber has entered another epoch since its last request, which it may have ignored
}

type seatState uint8

const (
	unasked     seatState = iota // it is to be sent an opening at once
	asked                        // it has not answered that yet
	serving                      // it has the subscription
	silent                       // it had the subscription, but has lost its link or missed a renewal
	ended                        // it has ended or refused the subscription, and is asked again at the next renewal
	unsupported                  // it runs another machine, and is asked again after it reconnects
)

// NewSubscriber returns a subscriber whose first Step sends the openings.
func NewSubscriber(o Options, now message.Ticks) *Subscriber {
	size := o.Config.Size()
	return &Subscriber{o: o, size: size, now: now, seats: make([]seat, size), taken: o.From - 1, acked: o.From - 1, timers: newTimers(now),
		ledger: ledger{size: size, window: o.Window, verified: o.From - 1, marks: make([][]Mark, size)},
		roles:  roles{size: size, order: slices.Clone(o.Order), activeAt: make([]message.Ticks, size)}}
}

// State returns the subscriber's state as of the last Step.
func (s *Subscriber) State() State { return s.state }

// Present returns a revision that a correct member has reached, or 0. After the subscription is
// over, the caller reads up to it.
func (s *Subscriber) Present() int64 {
	return max(reachedByWeakQuorum(s.size, func(seat int) int64 { return s.seats[seat].present }), 0)
}

// Take returns verified revisions, and the revision up to which they are all that was selected. ok is
// false if there is nothing new. The next call acknowledges them, which makes room in the window.
func (s *Subscriber) Take() (revisions []Revision, upTo int64, ok bool) {
	s.acked, s.unacked = s.taken, s.unacked+s.lastCost
	revisions, upTo, s.lastCost = s.ledger.take()
	ok, s.taken = upTo > s.taken, upTo
	return revisions, upTo, ok
}

// Ready reports whether Take would return something new.
func (s *Subscriber) Ready() bool { return s.ledger.verified > s.taken }

// Reach asks the members for marks, and asks again until a revision is verified.
func (s *Subscriber) Reach(revision int64) {
	s.wanted = max(s.wanted, revision)
	s.timers.askNow()
}

// Receive takes a frame that came over the link of a member, and that has the subscription's nonce.
func (s *Subscriber) Receive(from int, f *wire.Frame, now message.Ticks) {
	if s.now = now; s.state == Over {
		return
	}
	x := &s.seats[from]
	if message.Kind(f.Kind) == message.KindReadAnswer {
		s.lose(from, unsupported) // it has taken an opening for an ordinary read
		return
	}
	u, err := DecodeUpdate(f)
	if err != nil || !s.inScope(from, f.Header) || u.Nonce != s.o.Nonce || u.Serial < x.openedAs {
		return
	}
	x.heard, x.present = true, max(x.present, u.Present)
	if f.Epoch > x.epoch {
		x.epoch, x.outdated = f.Epoch, x.outdated || x.subscribed()
	}
	switch u.Status {
	case Live, Ended:
		s.receiveUpdate(from, u)
	case Refused:
		s.lose(from, ended)
	case Forgotten:
		if x.subscribed() {
			s.lose(from, s.timers.rejoin(from))
		}
	}
}

func (s *Subscriber) receiveUpdate(from int, u *Update) {
	x := &s.seats[from]
	if x.granted && x.grant != u.Grant {
		s.forgetSaid(from)
	}
	x.granted, x.grant = true, u.Grant
	if s.state == Open && x.grant != s.grant {
		s.lose(from, ended)
		return
	}
	if len(u.Revisions) > 0 {
		s.Arriving(from, s.now)
		if from == s.roles.sender() {
			s.ledger.addEvents(from, u)
		}
	} else {
		x.lasts = u.Lasts()
	}
	s.ledger.addMark(from, u.Mark)
	s.replaceLateWitness(from)
	if u.Status == Ended {
		s.lose(from, ended)
	} else if x.state == asked || x.state == silent {
		x.state = serving
	}
}

// forgetSaid drops all that a member has said, because it selected other keys than those that count.
func (s *Subscriber) forgetSaid(seat int) {
	s.ledger.marks[seat] = nil
	if seat == s.ledger.origin {
		s.ledger.dropUnverified()
	}
}

func (s *Subscriber) lose(seat int, state seatState) { s.seats[seat].state = state }

// replaceLateWitness makes a lazy witness prompt if it vouches for events that have waited too long.
func (s *Subscriber) replaceLateWitness(from int) {
	l := &s.ledger
	if len(l.held) == 0 || s.roles.of(from) != LazyWitness || !s.timers.waitedFor(witnessPatience, s.now) {
		return
	}
	if first := l.held[0].Number; l.vouchedBy(from) >= first {
		s.roles.promote(from, func(seat int) bool { return l.vouchedBy(seat) < first })
	}
}

// Refused says that a member does not serve the keyspace, or not to this client.
func (s *Subscriber) Refused(seat int) {
	if s.seats[seat].state == asked {
		s.lose(seat, ended)
	}
}

// Arriving says that the bytes of a long frame are arriving from a member. Its answer to a renewal may be behind them.
func (s *Subscriber) Arriving(seat int, now message.Ticks) {
	s.roles.activeAt[seat], s.seats[seat].heard = now, true
}

// Disconnected says that a member's link is down.
func (s *Subscriber) Disconnected(seat int) {
	switch s.seats[seat].state {
	case serving:
		s.lose(seat, silent)
	case asked:
		s.lose(seat, ended)
	}
}

// Reconnected says that a member has a new link. Frames may have been lost, and it may have restarted.
func (s *Subscriber) Reconnected(seat int) {
	switch x := &s.seats[seat]; {
	case s.state == Over:
	case x.subscribed():
		x.state = silent // so another becomes the sender, and sends what was lost
		s.timers.askNow()
	default:
		x.state = unasked
	}
}

// Close ends the subscription.
func (s *Subscriber) Close() {
	if s.state == Over {
		return
	}
	s.state = Over
	s.ledger.dropUnverified()
	for seat, x := range s.seats {
		if x.state == asked || x.subscribed() {
			s.send(seat, &Request{Close: true})
		}
	}
}

// Step draws the conclusions from what has come, and fills the Effects.
func (s *Subscriber) Step(now message.Ticks) {
	s.now = now
	turn := s.roles.turn
	if s.state == Connecting {
		s.agree()
	}
	if s.state == Open {
		s.verify()
	}
	if s.state == Over {
		return
	}
	renewing := s.timers.renewalDue(now, s.state)
	var renewed quorum.Set
	if renewing {
		renewed = s.beginRenewal()
	}
	if s.hopeless() || s.heldUp() {
		s.Close()
		return
	}
	if s.chooseRoles(); s.roles.turn != turn {
		s.SenderChanges++
	}
	s.request(renewed)
	if s.timers.epochsDue(s.behind(), now) {
		s.AskEpochs = true
	}
}

// Due returns when Step is needed next, unless something comes before. It is 0 once the subscription is over.
func (s *Subscriber) Due() message.Ticks {
	if s.state == Over {
		return 0
	}
	due := s.timers.next()
	if s.roles.awaited != 0 {
		due = min(due, s.roles.deadline)
	}
	return max(due, s.now+1)
}

// agree opens the subscription once q members select the same keys. They answered after the read
// barrier, so a correct one among them knew every acknowledged change of the user's rights.
func (s *Subscriber) agree() {
	grant, count := s.commonGrant()
	if count < s.size.Quorum() {
		return
	}
	s.state, s.grant = Open, grant
	s.timers.opened(s.now)
	for seat, x := range s.seats {
		if x.granted && x.grant != grant {
			s.forgetSaid(seat)
			s.lose(seat, ended)
		}
	}
}

// commonGrant returns the grant that most members have reported, and their number.
func (s *Subscriber) commonGrant() (grant wire.Digest, most int) {
	for _, x := range s.seats {
		same := s.seatsWhere(func(y seat) bool { return x.granted && y.granted && y.grant == x.grant }).Len()
		if same > most {
			grant, most = x.grant, same
		}
	}
	return grant, most
}

func (s *Subscriber) seatsWhere(is func(seat) bool) (set quorum.Set) {
	for id, x := range s.seats {
		if is(x) {
			set.Add(id)
		}
	}
	return set
}

func (x seat) answers() bool    { return x.state == serving }
func (x seat) subscribed() bool { return x.state == serving || x.state == silent }
func (x seat) mayAnswer() bool {
	return x.state == unasked || x.state == asked || x.state == serving
}

// hopeless reports whether the subscription cannot go on. With fewer than q members, a silent sender
// could go unnoticed, because that takes the marks of f+1 others.
func (s *Subscriber) hopeless() bool {
	if s.state == Open {
		return s.seatsWhere(seat.mayAnswer).Len() < s.size.Quorum() || s.timers.lacksQuorum(s.seatsWhere(seat.answers).Len() < s.size.Quorum(), s.now)
	}
	_, agreeing := s.commonGrant()
	undecided := s.seatsWhere(func(x seat) bool { return !x.granted && x.mayAnswer() }).Len()
	return agreeing+undecided < s.size.Quorum() || s.timers.openingFailed(s.now) || s.behind()
}

func (s *Subscriber) verify() {
	l := &s.ledger
	base := l.base
	if l.verify(s.vouchers()); l.base != base { // mere progress does not end the back-off, or a liar's mark could keep it short
		s.timers.progressed()
	}
	refuted, alike := l.refutes()
	if !refuted {
		return
	}
	l.dropUnverified()
	if alike && !s.behind() { // or else f+1 witnesses may all lie
		s.Accused = append(s.Accused, l.origin)
	}
	s.roles.demote(l.origin)
}

// beginRenewal returns the members to renew. Each that has the subscription must have answered its last renewal.
func (s *Subscriber) beginRenewal() (renewed quorum.Set) {
	rests := s.timers.rests(!s.o.Progress && s.state == Open && s.unacked == 0 && !s.stuck(), s.now)
	for id := range s.seats {
		x := &s.seats[id]
		if x.state == serving && !x.heard && s.state == Open {
			x.state = silent
		}
		if !rests || x.state != serving || !x.lasts {
			x.heard = false
			renewed.Add(id)
		}
	}
	return renewed
}

func (s *Subscriber) stuck() bool { return s.ledger.waits() || s.wanted > s.ledger.verified }

func (s *Subscriber) chooseRoles() {
	usable := seat.mayAnswer
	if s.state == Open && s.roles.replaceLate(s.now) {
		usable = seat.answers
	}
	s.roles.fill(s.seatsWhere(usable))
	if s.state == Open {
		sender := s.roles.sender()
		announced := reachedByWeakQuorum(s.size, func(seat int) int64 {
			if seat == sender {
				return 0
			}
			return s.ledger.claimedBy(seat)
		})
		s.roles.expect(announced, s.ledger.verified, s.now, s.timers.roundTrip)
	}
}

// request sends each member what it needs to hear now.
func (s *Subscriber) request(renewed quorum.Set) {
	asking := s.state == Open && s.timers.askDue(s.stuck(), s.now)
	acking := s.timers.ackDue(s.unacked, s.o.Window, s.now) || asking
	if acking || s.state == Open && renewed.Len() == len(s.seats) {
		s.unacked = 0
	}
	for id := range s.seats {
		wantMark := asking || s.state == Open && renewed.Has(id)
		switch x := &s.seats[id]; {
		case x.state == unasked, renewed.Has(id) && (x.state == asked || (x.state == ended && s.state == Open)):
			s.open(id)
		case !x.subscribed():
		case acking || wantMark || x.outdated || x.role != s.roles.of(id) || (x.role == Sender && x.turn != s.roles.turn):
			s.send(id, &Request{WantMark: wantMark})
		}
	}
}

// open asks a member to open the subscription after the verified revision.
func (s *Subscriber) open(seat int) {
	x := &s.seats[seat]
	s.send(seat, &Request{Open: &Opening{Op: s.o.Op, Ranges: s.o.Ranges, Window: uint32(s.o.Window), Link: s.ledger.base, RowDigests: true}})
	if x.state != asked { // on a slow link, the answer to the first attempt still counts
		x.openedAs = s.serial
	}
	x.state, x.lasts = asked, false
}

func (s *Subscriber) send(seat int, q *Request) {
	x := &s.seats[seat]
	s.serial++
	x.role, x.turn, x.outdated = s.roles.of(seat), s.roles.turn, false
	q.Serial, q.Role, q.Turn, q.Verified, q.Acked = s.serial, x.role, x.turn, s.ledger.verified, s.acked
	s.Sends = append(s.Sends, message.Send{To: seat, Frame: s.frameFor(x, q)})
}
