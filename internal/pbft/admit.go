package pbft

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// AdmitFrame is the first stage of admission control: it decodes a frame, unless
// its sender is over its rate limit. from is the replica whose link brought the
// frame, or FromClient. With VerdictInvalid the error is that of Decode.
//
// The host handles its own kinds of messages and passes the rest to AdmitMessage.
func (r *Replica) AdmitFrame(from int, f *wire.Frame) (*message.Message, Verdict, error) {
	if from != FromClient && !r.Hears(from, f) {
		return nil, VerdictThrottled, nil
	}
	m, err := message.Decode(r.cfg, f)
	if err != nil {
		return nil, VerdictInvalid, err
	}
	return m, VerdictAccept, nil
}

// AdmitMessage is the second stage: it verifies the signatures of a message, unless
// the message is a duplicate or its sender is over a limit. An accepted message goes
// to Step as Received. VerdictInvalid stands for ErrSignature.
//
// Of a client's messages only requests are admitted, and the host must have checked
// that the request names the key of the link. If there is room for the request,
// answered is called first; it reports whether the host has replied from its state,
// which makes the request a duplicate.
func (r *Replica) AdmitMessage(from int, m *message.Message, o *message.Opener, answered func(*message.Request) bool) (message.Verified, Verdict) {
	verdict := VerdictInvalid
	if from != FromClient {
		verdict = r.screen(from, m)
	} else if q, ok := m.Request(); ok {
		if verdict = r.screenRequest(q); verdict == VerdictAccept && answered(q) {
			verdict = VerdictDuplicate
		}
	}
	if verdict != VerdictAccept {
		return message.Verified{}, verdict
	}
	checked := o.Checked()
	v, err := o.Open(m)
	r.Paid(from, m, o.Checked()-checked)
	if err != nil {
		return message.Verified{}, VerdictInvalid
	}
	return v, VerdictAccept
}

// screen decides whether a message from a peer is worth verifying.
func (r *Replica) screen(from int, m *message.Message) Verdict {
	own, fresh := m.Author() == r.self, true // own messages are checked for amnesia
	switch b := message.Body(m).(type) {
	case *message.Vote:
		fresh = own || r.isFreshVote(from, m, b)
	case *message.Checkpoint:
		fresh = own || b.Seq >= r.log.low
	case *message.ViewChange:
		if own {
			fresh = b.View > r.view
		} else if !r.wantsChange(m.Frame.Digest()) {
			if c := r.views.latest[m.Author()]; c != nil && (b.View < c.View || b.View == c.View && m.Frame.Digest() == c.frame.Digest()) {
				return VerdictDuplicate
			}
			return r.admission.viewChange(r.now, from)
		}
	case *message.NewView:
		w := r.views.wanted
		if b.View < r.view || b.View == r.view && r.active || w != nil && (message.NewViewOf(w).View < b.View || w.Frame.Digest() == m.Frame.Digest()) {
			return VerdictDuplicate
		}
		return r.admission.newView(r.now, from, m.Author(), len(b.Proposals))
	}
	if !fresh {
		return VerdictDuplicate
	}
	return VerdictAccept
}

func (r *Replica) isFreshVote(from int, m *message.Message, v *message.Vote) bool {
	if !r.log.inWindow(v.Seq) {
		r.noteOverrun(from, m, v)
		return r.isEarly(from, m, v) || r.wantsLateVote(from, m, v)
	}
	if m.Kind() != message.KindCommit && v.View < r.view {
		return false
	}
	s := r.log.peek(v.Seq)
	return s == nil || s.wants(from, m, v)
}

// noteOverrun makes this backup ask for a proposal that it cannot accept because it lacks a stable
// checkpoint. A faulty replica can give its checkpoint only to the others, and then stop voting,
// so that the group waits for this one [I9]. Groups without announcements keep their behaviour.
func (r *Replica) noteOverrun(from int, m *message.Message, v *message.Vote) {
	if r.pacer.enabled && m.Kind() == message.KindPrePrepare && from == m.Author() && v.View == r.view && v.Seq > r.log.high() {
		r.log.overrun = max(r.log.overrun, min(v.Seq, r.log.high()+r.p.Window))
	}
}

// screenRequest decides whether a request from its client is worth verifying.
func (r *Replica) screenRequest(q *message.Request) Verdict {
	switch {
	case r.Awaits(q):
	case r.pool.find(q) != nil:
		return VerdictDuplicate
	case r.pool.full(q):
		r.pool.refused(q.Client)
		return VerdictThrottled
	}
	return VerdictAccept
}

// Hears reports whether a frame from a replica may be decoded, and charges the
// replica for it. AdmitFrame includes this step.
func (r *Replica) Hears(from int, f *wire.Frame) bool {
	return r.admission.decode(r.now, from, f) == VerdictAccept
}

// Wants reports whether a message from a replica is worth verifying, and charges the
// replica for it. After a false answer the caller drops m; a true one promises
// nothing. AdmitMessage includes this step.
func (r *Replica) Wants(from int, m *message.Message) bool { return r.screen(from, m) == VerdictAccept }

// Paid charges a replica for the signatures that were checked in its message, valid
// or not. AdmitMessage includes this step.
func (r *Replica) Paid(from int, m *message.Message, signatures int) {
	if m.Kind() != message.KindViewChange {
		return
	}
	var fetchedFor *message.Message
	if r.wantsChange(m.Frame.Digest()) {
		fetchedFor = r.views.wanted
	}
	r.admission.viewChangeChecked(from, signatures, fetchedFor)
}

// allowed reports whether a peer's verdict lets it be served. If not, the host is told.
func (r *Replica) allowed(v Verdict, peer int, of message.Kind) bool {
	if v != VerdictAccept {
		r.eff.Verdict = v
		r.event(Event{Kind: EventIgnored, Reason: message.ReasonRate, Peer: peer, Of: of})
	}
	return v == VerdictAccept
}

// repair retransmits a frame at once, within the peer's rate limit.
func (r *Replica) repair(to int, f *wire.Frame) {
	if r.allowed(r.admission.repair(r.now, to, f), to, message.KindFetch) {
		r.eager(to, f)
	}
}

// repairSynced is repair for a frame that may leave only once the log is durable.
func (r *Replica) repairSynced(to int, f *wire.Frame) {
	if r.allowed(r.admission.repair(r.now, to, f), to, message.KindFetch) {
		r.send(to, f)
	}
}

// Awaits reports whether a batch is waiting for the body of a request.
func (r *Replica) Awaits(q *message.Request) bool {
	return r.store.Usage().Wants > 0 && r.store.Wants(message.KindRequest, q.Frame().Digest())
}
