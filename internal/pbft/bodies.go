package pbft

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/content"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// content returns the batch of a digest if it and all bodies are held; else
// it fetches what is missing, first from source, and returns nil.
func (r *Replica) content(d wire.Digest, source int) *content.Batch {
	return r.store.Need(d, 0, source, r.now, r.now)
}

// mayFetch reports whether this backup may hold the requests of a proposal. It does so for at most
// 2 W slots on the primary's word alone [I7]. A correct primary has only W slots in flight, and what
// a quorum has prepared or committed is fetched regardless, so the limit cannot stall the group.
func (r *Replica) mayFetch(s *slot) bool {
	if s.fetching || s.seq <= r.log.fixed {
		return true
	}
	l := &r.log
	if len(l.unconfirmed) == int(2*r.p.Window) {
		l.unconfirmed = slices.DeleteFunc(l.unconfirmed, r.isConfirmed)
	}
	if len(l.unconfirmed) < int(2*r.p.Window) {
		s.fetching, l.unconfirmed = true, append(l.unconfirmed, s.seq)
	}
	return s.fetching
}

// isConfirmed reports whether a quorum has agreed to the proposal of a slot, or a sweep has released its requests.
func (r *Replica) isConfirmed(seq message.Seq) bool {
	if seq <= r.log.low {
		return true
	}
	s, done := r.log.peek(seq), r.store.Executed(seq)
	proposed := message.VoteOf(s.proposal).Digest
	return s.certain || s.committed && s.digest == proposed || done != nil && done.Digest == proposed
}

// onBatch takes in a batch that is wanted, or that the primary sends ahead
// of its pre-prepare.
func (r *Replica) onBatch(from int, m *message.Message, b *message.Batch) {
	d := m.Frame.Digest()
	switch {
	case r.store.Wants(message.KindBatch, d):
		r.store.AddBatch(m.Frame, b)
		r.fetchDuringProbation(d)
		r.recheck = true
	case r.store.Find(d) != nil:
	case from == r.cfg.Primary(r.view) && r.store.AddEarly(m.Frame, b):
	default:
		r.event(Event{Kind: EventIgnored, Reason: message.ReasonUnwanted, Peer: from, Of: message.KindBatch})
	}
}

// invalid learns of a frame that is no message. If an accepted proposal names
// it, the primary proposed what no correct replica prepares.
func (r *Replica) invalid(in Invalid) {
	digest := in.Frame.Digest()
	r.event(Event{Kind: EventIgnored, Reason: message.ReasonSignature, Peer: in.From, Digest: digest, Of: message.Kind(in.Frame.Kind)})
	if r.wantsChange(digest) { // a correct primary names none: it would be wanted, and looked at, for ever
		view := message.NewViewOf(r.views.wanted).View
		r.dropWanted()
		if view == r.view && !r.active {
			r.leave(view+1, message.ReasonBadNewView)
		}
	}
	if !r.store.Wants(message.KindBatch, digest) && !r.store.Wants(message.KindRequest, digest) {
		return
	}
	for seq := r.log.low + 1; seq <= r.log.high(); seq++ {
		s := r.log.peek(seq)
		if s == nil || s.proposal == nil {
			continue
		}
		named := message.VoteOf(s.proposal).Digest
		if named == digest {
			r.badBatch(s, in.Frame)
			return
		}
		b := r.store.Find(named)
		if b == nil {
			continue
		}
		for _, d := range b.Requests {
			if d == digest {
				r.badBatch(s, b.Frame, in.Frame)
				return
			}
		}
	}
}

// badBatch leaves a primary whose proposal is provably invalid, as its batch
// and some of its requests show.
func (r *Replica) badBatch(s *slot, shown ...*wire.Frame) {
	r.accuse(&message.Evidence{Charge: message.ChargeBatch, Culprit: s.proposal.Author(), Frames: append([]*wire.Frame{s.proposal.Frame}, shown...)})
	r.leave(r.view+1, message.ReasonBadBatch)
}

// onFetch serves content to anyone who names its digest.
func (r *Replica) onFetch(from int, f *message.Fetch) {
	if from < 0 {
		return
	}
	held := false
	for _, d := range f.Digests {
		if b := r.store.Find(d); b != nil {
			held = true
			r.showProposal(from, d)
			r.paced(r.repair)(from, b.Frame)
		} else if q := r.store.Request(d); q != nil {
			held = true
			r.paced(r.repair)(from, q.Frame())
			r.pool.late[q.Client] = true
			r.offers.notePush(r.now, len(q.Frame().Raw()))
		} else if c := r.views.find(d); c != nil {
			held = true
			r.paced(r.repairSynced)(from, c.frame)
		}
	}
	if !held {
		r.eff.Verdict = VerdictDuplicate
		r.event(Event{Kind: EventIgnored, Reason: message.ReasonUnwanted, Peer: from, Of: message.KindFetch})
	}
}

// showProposal sends the proposal that names a batch to who fetches it: it may be all
// that is missing there.
func (r *Replica) showProposal(to int, d wire.Digest) {
	for seq := max(r.log.low, r.exec.ordered-min(r.exec.ordered, r.p.Window)) + 1; seq <= r.log.top && r.canVote(); seq++ {
		if s := r.log.peek(seq); s != nil && s.proposal != nil && message.VoteOf(s.proposal).Digest == d {
			r.paced(r.repair)(to, s.proposal.Frame) // more than one may name it
		}
	}
}

// fetchDue asks for what is missing: first its source, then others in turn.
func (r *Replica) fetchDue() {
	for to, digests := range r.store.Due(r.now, r.self, int(r.n), r.stillArriving) {
		if len(digests) > 0 {
			r.eager(to, wire.Encode(message.Header(r.cfg, message.KindFetch, r.self), message.Encode(&message.Fetch{Digests: digests})))
		}
	}
}

// runDeferred does once for many inputs what each of them would ask for: to look
// again at what waited for content, and to give up what is discarded.
func (r *Replica) runDeferred() {
	if r.pool.discarded > r.p.ClientSize {
		r.sweep()
		r.recheck = true // what still matters is wanted again
	}
	if r.recheck {
		r.recheck = false
		r.takeEarlyVotes()
		r.advanceAll()
		r.countChanges()
		r.tryNewView()
	}
}

// sweep drops content that nothing refers to. It runs at each stable
// checkpoint and new view; wants that still matter are made again, here or by
// the next input that needs them.
func (r *Replica) sweep() {
	r.trimArchive()
	r.store.Sweep(func(keep content.Keep) {
		r.log.compact(r.exec.ordered, r.history.keep, keep)
		r.views.batches(min(r.log.low, r.exec.ordered), keep)
		r.catchUp.batches(r.exec.ordered, keep)
		r.keepEarlyBatches(keep)
	})
	r.pool.compact(r.log.low, r.store.KeepRequest)
	r.wantAgain()
}

// wantAgain makes the wants that a view change under way has: no later input
// need ask for them.
func (r *Replica) wantAgain() {
	for _, c := range r.views.latest {
		if c != nil && c.View == r.view && !r.active {
			r.isComplete(c)
		}
	}
	for _, ref := range r.views.wantedRefs() {
		if r.views.find(ref.Digest) == nil {
			r.store.Want(message.KindViewChange, ref.Digest, r.views.wanted.Author(), r.now)
		}
	}
}
