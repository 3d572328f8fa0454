package twophase

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// Refusal says why a keyspace does not accept a part. Nothing is recorded of it.
type Refusal uint8

// The refusals.
const (
	Accepted      Refusal = iota
	NotInManifest         // the signer, the keyspace or the part is not the manifest's
	Repeated              // the transaction was prepared or cancelled here before
	OutsideWindow         // its deadline has passed, or is too far ahead
	TooMany               // see MaxPrepared, MaxClientPrepared and Allowance
	Conflict              // it met a lock, a waiting operation, a pause or a hold
	Late                  // a waiter has had it fenced
	Unanswered            // see Ledger.SilentIn
	Forbidden             // the manifest names a keyspace to which the client key may not write
)

// inWindow reports whether a transaction may get a record now. After the deadline it may not,
// because members then answer from the absence of one [I20]. The deadline must also be near by
// the clocks, since agreed time stands still for as long as it is ahead of them [I22].
func (l *Ledger) inWindow(id ID) bool {
	return l.Time <= id.Deadline && id.Deadline <= min(l.Time, l.Present)+Window
}

// Refuses judges a part that a client has signed. It must precede Prepare.
func (l *Ledger) Refuses(m *Manifest, signer [32]byte, part wire.Digest, keys []Key) Refusal {
	id, at := m.ID(), m.Index(l.Keyspace)
	l.Clients.Measure(l.review) // the parts of others cause that work
	switch fenced, cancelled := l.readFence(id); {
	case signer != m.Client || at < 0 || m.Parts[at].Digest != part:
		return NotInManifest
	case !l.inWindow(id):
		return OutsideWindow
	case fenced && !cancelled:
		return Late
	case l.record(id) != nil || l.outcome(id) != Unknown:
		return Repeated
	case l.exceedsRights(m):
		l.Clients.Allowance(signer).lower(m.Links(l.Keyspace)) // it could only have been abandoned
		return Forbidden
	case l.SilentIn(m) != "":
		l.Counts.Conflicts++
		return Unanswered
	case l.prepared-l.overdue >= MaxPrepared || l.preparedBy(signer) >= MaxClientPrepared || l.exceedsAllowance(m):
		return TooMany
	case l.Held || l.Paused() || l.drain.left(l.Present) > 0 || l.conflicts(keys):
		l.urgeBlockers(keys)
		l.Counts.Conflicts++
		return Conflict
	}
	return Accepted
}

// Prepare locks the keys of an accepted part, stores its writes and votes. The keyspace can then
// no longer abort by itself. holds says whether the part's compares hold.
func (l *Ledger) Prepare(m *Manifest, p Part, holds bool) {
	r := &record{id: m.ID(), stage: voting, since: l.Present, holds: holds, second: p.Second, peers: []string{m.Parts[0].Keyspace}}
	if r.peers[0] == l.Keyspace {
		r.stage, r.peers = collecting, m.participants()
	}
	if r.wide() {
		l.Rows.Add(peersKey(r.id), codec.Encode((*widePeers)(&r.peers)))
	}
	if l.Fair {
		r.client, r.owner = m.Client, p.Caller.Owner
		l.Leave(p.Caller)
		l.writers.accept(p.Keys, l.Present)
	}
	raw := codec.Encode(&storedPart{Part: p, client: m.Client, generation: l.generation})
	l.storePart(r.id, raw)
	l.account(m.Client, len(raw), 1)
	l.Clients.Allowance(m.Client).count(r.id, len(r.peers)+l.weight(p.Keys))
	l.lock(p.Keys, r.id)
	l.pin(p.Leases, r.id)
	l.open++
	l.accepted = true
	l.write(r)
	l.announce(r, r.peers)
}

func (m *Manifest) participants() (names []string) {
	for _, p := range m.Parts[1:] {
		names = append(names, p.Keyspace)
	}
	return names
}

// Cancel aborts a transaction at its coordinator, unless that has decided, and returns the outcome.
// It reports false unless this is the coordinator and the signer is the transaction's client.
func (l *Ledger) Cancel(m *Manifest, signer [32]byte) (o Outcome, allowed bool) {
	if signer != m.Client || m.Index(l.Keyspace) != 0 {
		return Unknown, false
	}
	id := m.ID()
	if r := l.record(id); r != nil && r.stage == announcing {
		return committed(r.holds), true
	} else if r != nil {
		r.cancelled = true
		l.abort(r)
		return Aborted, true
	}
	switch o := l.outcome(id); {
	case o != Unknown:
		return o, true
	case l.inWindow(id): // its own part may still arrive
		switch {
		case !l.Fair:
			l.keepOutcome(id, Aborted)
		case l.counter(cancelsKey(signer[:])) >= MaxClientCancels:
			return Unknown, true
		default:
			l.storeFence(id, signer[:])
		}
		l.Counts.Aborts++
		l.tell(id, m.participants(), Abort)
		return Aborted, true
	case id.Deadline < l.Time && l.Time <= id.Deadline+Retention: // a commit would still be on record
		return Aborted, true
	}
	return Unknown, true
}

func (l *Ledger) tell(id ID, peers []string, kind Kind) {
	for _, peer := range peers {
		l.Send(Notice{Link: Link{id, l.Keyspace, peer}, Kind: kind})
	}
}

// announce tells some peers what a record says.
func (l *Ledger) announce(r *record, peers []string) {
	for _, peer := range peers {
		l.Send(r.notice(Link{r.id, l.Keyspace, peer}))
	}
}
