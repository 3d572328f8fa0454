package host

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/host/local"
	"github.com/tagma-db/tagma/internal/host/reads"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/events"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/internal/state/trail"
)

// The least memory that subscriptions get. The tail must hold the largest revision of one window.
const (
	minSubscriptionBytes = 2 << 20
	minTailBytes         = 2 * subscription.MaxWindow
)

// subscriptions connects a subscription.Hub to its replica. Unless the host has Options.Changes or
// a machine.Publisher, the hub stays empty, and the machine answers a subscriber's requests as it does any malformed read.
type subscriptions struct {
	reads.Subscriptions
	at      *endpoint
	state   *localState
	exec    *exec.Executor
	local   *local.Policy
	hub     *subscription.Hub
	enabled bool
	policy  uint64 // the number of the group's policy after the last slot

	linked func(client auth.PublicKey, nonce uint64) bool // see SetSubscriberLinks; may be nil
}

func newSubscriptions(at *endpoint, state *localState, x *exec.Executor, r *reads.Server, l *local.Policy,
	source changes.Source) *subscriptions {
	if source == nil {
		source = events.SourceOf(x.Machine)
	}
	s := &subscriptions{Subscriptions: r.Subscriptions(source), at: at, state: state, exec: x, local: l,
		enabled: source != nil}
	s.hub = subscription.NewHub(s, source)
	x.Feed(s.hub)
	return s
}

// Send implements subscription.Replica.
func (s *subscriptions) Send(client auth.PublicKey, u *subscription.Update) {
	if s.state.Rows.Err() == nil { // else it may be made from rows that could not be read [D6]
		s.at.outbox.ToClient(client, u.Frame(subscription.Header(s.at.cfg, s.at.self)))
	}
}

// Charge implements subscription.Replica.
func (s *subscriptions) Charge(client auth.PublicKey, work int) { s.local.Charge(client, work) }

// SetSubscriberLinks names the function that says whether the link of a subscription lives. Quiet
// subscribers then renew rarely, so the driver must tell them of dropped updates; see subscription.Lost.
func (p Plane) SetSubscriberLinks(linked func(client auth.PublicKey, nonce uint64) bool) {
	p.h.subscriptions.linked = linked
}

// Linked implements subscription.Replica.
func (s *subscriptions) Linked(client auth.PublicKey, nonce uint64) bool {
	return s.linked != nil && s.linked(client, nonce)
}

// Overloaded implements subscription.Replica.
func (s *subscriptions) Overloaded(client auth.PublicKey) {
	s.local.Reached(control.LimitSubscriptions, client)
}

// beginRound also ends the subscriptions of a replica that is to fetch the state, and so skips slots.
func (s *subscriptions) beginRound(transferring bool) {
	journal := s.state.journal
	if journal == 0 {
		journal = 128 << 20 // see Options.Journal
	}
	s.hub.Advance(s.at.now, subscription.Limits{Subscriptions: max(journal/8, minSubscriptionBytes), Tail: max(journal/4, minTailBytes)})
	if transferring {
		s.hub.EndAll()
	}
}

// carries reports whether a read is a subscriber's request.
func (s *subscriptions) carries(read *message.Read) bool {
	return s.enabled && subscription.IsRequest(read)
}

// receive takes a request as it arrives. It leaves an opening to the caller, who passes it through the read barrier.
func (s *subscriptions) receive(client auth.PublicKey, read *message.Read) (opening, valid bool) {
	q, err := subscription.DecodeRequest(read)
	if err != nil || q.Open != nil {
		return err == nil, err == nil
	}
	s.hub.Renew(client, read.Nonce, q)
	s.hub.Flush()
	return false, true
}

// open takes an opening that has passed the read barrier, or has waited there for too long.
func (s *subscriptions) open(d *pbft.DueRead) {
	q, _ := subscription.DecodeRequest(d.Read) // receive has checked it
	if d.Late {
		s.hub.Refuse(d.Client, d.Read.Nonce, q, 0)
		return
	}
	if s.exec.FenceRead(d.Client, d.Read.Keyspace) == control.Denied {
		s.exec.Observe(trail.Event{Kind: trail.Watch, Refusal: trail.Denied, Client: d.Client, Keyspace: d.Read.Keyspace})
	}
	s.hub.Open(d.Client, d.Read.Nonce, d.Read.Keyspace, q)
}

// executed follows a slot.
func (s *subscriptions) executed(out *exec.Outcome) {
	before := s.policy
	if state := s.exec.Control(); state != nil {
		s.policy = state.Policy.Number
	}
	s.hub.EndSlot(out.Published || s.policy != before) // a group does not publish every change of the client keys
}

// endEpoch precedes a later epoch. Subscriptions go on if that is the very next one, and this replica stays a member.
func (s *subscriptions) endEpoch(next *message.Config) {
	last := s.at.cfg
	if next.Epoch == last.Epoch+1 && s.at.self >= 0 && slices.Contains(next.Members, last.Members[s.at.self]) {
		s.hub.EndEpoch()
	} else {
		s.hub.EndAll()
	}
}

// Subscriptions describes the replica's subscriptions. It takes time in proportion to their number.
func (p Plane) Subscriptions() subscription.Stats { return p.h.subscriptions.hub.Stats() }
