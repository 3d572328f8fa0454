package pbft

import (
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	// A request above largeBytes is ordered only once a quorum holds it. While frames
	// arrive slowly, so is one above smallBytes.
	largeBytes = 32 << 10
	smallBytes = 2 << 10

	// headStart is how many ticks a client's copy gets to show itself after an announcement.
	headStart = 5
	// lateTicks is the delay from which a copy counts as a slow frame.
	lateTicks = 2
	// fetchedBytes is the size that is assumed of content that a peer was asked for. It bounds
	// the time for which that peer can keep others from being asked, to 5 s.
	fetchedBytes = 256 << 10

	// pushRate is how many bytes a tick the primary may spend on sending the requests of
	// late clients itself. It remembers an excess for at most maxPushBacklog ticks.
	pushRate       = 256
	maxPushBacklog = 200

	maxOffers = 256 // requests that are not held here: that one peer has announced first, and as many set aside for it
	pullTries = 2   // times that each member is asked for such a request
)

// offer is what a replica knows of who holds one large request.
type offer struct {
	digest  wire.Digest
	size    int            // the true one if it is held, and otherwise the least that was claimed
	client  auth.PublicKey // the true one if it is held, and otherwise zero unless all claims agree
	holders quorum.Set     // that have said so; this replica once it has announced it
	since   message.Ticks  // when it was first heard of, or when it arrived
	entry   *entry         // nil: it is not pending here
	account int            // the element of offers.unheld in which it counts while entry is nil

	skew     message.Ticks // how much later than here the primary may get it
	quorumAt message.Ticks // when a quorum was first known to hold it; 0: not yet
	overdue  quorum.Set    // who has told this primary to wait no longer
	next     message.Ticks // of the next fetch or, if it is held, the next announcement
	tries    int
	asked    auth.PublicKey // the holder that was last asked for it
	refused  bool           // it has arrived and was not kept, so it is not fetched again

	// At the primary, of a request that was handed over and is not pending (see rivals.go).
	rival  *entry        // the request with its number for which it is set aside; nil: none
	owed   quorum.Set    // who has handed it over, and has neither sent it nor been asked for it
	owedAt message.Ticks // when the last of them did so
}

// offers tracks the dissemination of large requests, which is kept apart from their
// ordering, as in [Narwhal]. The copies of a request that a client sends over a slow
// link arrive seconds apart. A slot that waited for them would hold up all later slots,
// and the replicas that have their copy would blame the primary.
type offers struct {
	enabled  bool
	byDigest map[wire.Digest]*offer // at most the pending requests, and 2*maxOffers of each peer
	order    []*offer               // the same, oldest first
	unheld   []int                  // offers without an entry: by the peer that announced them first, and then by the one for which they were set aside
	news     []*offer               // to announce at the end of the round
	pushedBy message.Ticks          // when the requests of late clients would all have been sent at pushRate

	inflow  flow.Inflow                    // from anybody
	senders map[auth.PublicKey]flow.Inflow // from each connected replica or client whose frames have lately been slow
}

func newOffers(n quorum.Size) offers {
	return offers{byDigest: map[wire.Digest]*offer{}, unheld: make([]int, 2*n), senders: map[auth.PublicKey]flow.Inflow{}}
}

// notePush accounts for bytes that this replica sends for a late client, or would have to.
// Because both count, sustained load gets no pushes at all.
func (o *offers) notePush(now message.Ticks, bytes int) {
	o.pushedBy = min(max(o.pushedBy, now)+message.Ticks(1+bytes/pushRate), now+maxPushBacklog)
}

// observe notes that bytes have come of a sender's frame that has been arriving for so many ticks.
func (o *offers) observe(sender auth.PublicKey, now, took message.Ticks) {
	o.inflow.Observe(uint64(now), uint64(took))
	o.observeSender(sender, now, took)
}

func (o *offers) observeSender(sender auth.PublicKey, now, took message.Ticks) {
	f := o.from(sender)
	f.Observe(uint64(now), uint64(took))
	o.senders[sender] = *f
}

// from returns a copy of a sender's inflow.
func (o *offers) from(sender auth.PublicKey) *flow.Inflow {
	f := o.senders[sender]
	return &f
}

func (o *offers) expireSenders(now message.Ticks) {
	maps.DeleteFunc(o.senders, func(_ auth.PublicKey, f flow.Inflow) bool { return !f.Slow(uint64(now)) })
}

// mustWait reports whether a request that arrives now is to wait for a quorum of holders.
func (o *offers) mustWait(now message.Ticks, size int) bool {
	return o.enabled && (size > largeBytes || size > smallBytes && o.inflow.Slow(uint64(now)))
}

// hold returns the offer of a pending request, which it makes if there is none.
func (o *offers) hold(e *entry, now message.Ticks) *offer {
	f := e.request.Frame()
	x := o.byDigest[f.Digest()]
	switch {
	case x == nil:
		x = &offer{digest: f.Digest()}
		o.insert(x)
	case x.entry == nil:
		o.unheld[x.account]--
		x.rival, x.owed = nil, 0
	default:
		x.entry = e
		return x
	}
	x.entry, x.size, x.client, x.since, x.tries = e, len(f.Raw()), e.request.Client, now, 0
	return x
}

// hear returns the offer of a request that is not held here, or nil if the peer has made too many.
func (o *offers) hear(from int, claim message.Holding, now message.Ticks) *offer {
	if x := o.byDigest[claim.Digest]; x != nil {
		if x.size = min(x.size, claim.Size); x.client != claim.Client {
			x.client = auth.PublicKey{}
		}
		return x
	}
	if o.unheld[from] == maxOffers {
		return nil
	}
	o.unheld[from]++
	x := &offer{digest: claim.Digest, size: claim.Size, client: claim.Client, since: now, account: from, next: now + headStart}
	o.insert(x)
	return x
}

func (o *offers) insert(x *offer) { o.byDigest[x.digest], o.order = x, append(o.order, x) }

// retain forgets the offers for which keep is false.
func (o *offers) retain(keep func(*offer) bool) {
	o.order = slices.DeleteFunc(o.order, func(x *offer) bool {
		if keep(x) {
			return false
		}
		if delete(o.byDigest, x.digest); x.entry == nil {
			o.unheld[x.account]--
		}
		return true
	})
}

// workRate is how many bytes of requests a busy replica is assumed to hash, log and execute
// in a tick: 2 MiB a second.
const workRate = 2 << 20 / 100

// work returns the ticks that busy replicas may need for the large requests that are pending here.
func (o *offers) work() message.Ticks {
	size := 0
	for _, x := range o.order {
		if x.entry != nil {
			size += x.size
		}
	}
	return message.Ticks(size / workRate)
}

// takePulled reports whether a request from a peer is one that was fetched for its
// announcement alone. Unless it becomes pending, its offer then ends after linger. The primary
// may be fetching it from that peer too, and gets twice the time that it took here.
func (o *offers) takePulled(f *wire.Frame, from int, peer auth.PublicKey, now, linger message.Ticks) bool {
	x := o.byDigest[f.Digest()]
	if x == nil || x.entry != nil {
		return false
	}
	x.owed &^= 1 << from
	if x.refused, x.next = true, now+linger; x.tries > 0 {
		x.skew = min(message.Ticks(o.from(peer).Skew(uint64(now), len(f.Raw()))), 2*(now-x.since))
	}
	return x.overdue == 0 && x.tries > 0
}

// holders returns who is known to hold a request.
func (o *offers) holders(digest wire.Digest) quorum.Set {
	if x := o.byDigest[digest]; x != nil {
		return x.holders
	}
	return 0
}

// onItsWay reports whether an announced request may still be arriving, from its client or from
// the holder that was asked. Others' bytes can keep those from showing at first, so they count
// too, but only for the time of an empty message.
func (o *offers) onItsWay(digest wire.Digest, now message.Ticks) bool {
	x := o.byDigest[digest]
	if x == nil || x.refused { // the last: it has arrived, and nobody sends it again unasked
		return false
	}
	at, since := uint64(now), uint64(x.since)
	return x.tries == 0 && now < x.since+headStart || o.inflow.Expects(at, since, 0) || o.from(x.client).Expects(at, since, x.size) || o.from(x.asked).Expects(at, since, x.size)
}

// source returns the holder to ask for the next try, in turn. The primary comes last: it could
// keep a request from its quorum by trickling the answer.
func (x *offer) source(self, primary int, n quorum.Size) int {
	var ids []int
	for i := range int(n) {
		if id := (self + 1 + i) % int(n); x.holders.Has(id) && id != primary {
			ids = append(ids, id)
		}
	}
	if x.holders.Has(primary) {
		ids = append(ids, primary)
	}
	return ids[x.tries%len(ids)]
}
