package host

import (
	"errors"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/trail"
)

// Source is where a frame came from.
type Source struct {
	Replica int            // pbft.FromClient if it came from a client
	Client  auth.PublicKey // then its key
}

// Receive takes one frame, and reports whether it was worth its cost: not if it
// is junk, or a request that cannot be held, or came before. A driver may let a
// link wait that brings little else.
func (h *Host) Receive(from Source, f *wire.Frame) (worth bool) {
	if kind := message.Kind(f.Kind); from.Replica != pbft.FromClient && (kind == message.KindProbe || kind == message.KindRead || kind == message.KindWatch) {
		from = Source{Replica: pbft.FromClient, Client: h.cfg.Members[from.Replica]} // a member may be a client too
	}
	if h.retired {
		return h.receiveRetired(from, f)
	}
	if f.SharesSignature() && !h.exec.Has(protocol.SharedSignatures) {
		// This version does not know the frame, so a malformed one must not become evidence either.
		return h.awaitUpgrade(from)
	}
	m, verdict, err := h.replica.AdmitFrame(from.Replica, f)
	switch verdict {
	case pbft.VerdictThrottled:
		h.event(pbft.Event{Kind: pbft.EventIgnored, Reason: message.ReasonRate, Peer: from.Replica, Of: message.Kind(f.Kind)})
		return false
	case pbft.VerdictInvalid:
		h.junk(from, f, err)
		return false
	}
	if e, ok := m.Epochs(); ok {
		return h.onEpochs(from, e)
	}
	if q, ok := m.Request(); ok && h.needsUpgrade(q) {
		return h.awaitUpgrade(from)
	}
	if from.Replica == pbft.FromClient {
		return h.fromClient(from, m)
	}
	return h.fromReplica(from, m)
}

// awaitUpgrade ignores a request. Nobody is blamed: this replica may lag behind the upgrade, and then fetches it again.
func (h *Host) awaitUpgrade(from Source) (worth bool) {
	h.event(pbft.Event{Kind: pbft.EventIgnored, Reason: message.ReasonUnwanted, Peer: from.Replica, Of: message.KindRequest})
	return false
}

// needsUpgrade reports whether a request has a form that the builds of the group's protocol version cannot decode.
func (h *Host) needsUpgrade(q *message.Request) bool {
	if q.Delegation() != nil && !h.exec.Has(protocol.DelegatedRequests) {
		return true
	}
	return !h.exec.Has(protocol.LargeOperations) && q.Oversized()
}

// Arriving says, inside a round, that bytes have come of a frame that has been arriving for
// so many ticks. Fetches and timers then allow for the slow link.
func (h *Host) Arriving(from Source, took message.Ticks) {
	h.step(pbft.Arriving{From: from.Replica, Client: from.Client, Took: took})
}

// receiveRetired is Receive at a replaced member, which only exchanges epoch closings.
func (h *Host) receiveRetired(from Source, f *wire.Frame) (worth bool) {
	m, err := message.Decode(h.cfg, f)
	if err != nil {
		h.elsewhere(from, f)
		return false
	}
	e, ok := m.Epochs()
	return ok && h.onEpochs(from, e)
}

// fromReplica handles state transfer here and passes everything else to the core.
func (h *Host) fromReplica(from Source, m *message.Message) (worth bool) {
	if f, ok := m.StateFetch(); ok {
		return m.Author() != from.Replica || h.serving.queueFetch(fetch{from.Replica, h.cfg, f, nil})
	}
	if b, ok := m.StateBlob(); ok {
		if m.Author() == from.Replica {
			h.stateSync.receive(from.Replica, m.Frame, b, h.accuse)
			h.drain()
		}
		return true
	}
	v, verdict := h.replica.AdmitMessage(from.Replica, m, h.opener, h.answered)
	switch verdict {
	case pbft.VerdictAccept:
		return h.stepReceived(from.Replica, v)
	case pbft.VerdictInvalid:
		h.junk(from, m.Frame, message.ErrSignature)
		return false
	}
	return m.Kind() != message.KindViewChange && m.Kind() != message.KindNewView // late votes are nobody's fault
}

// fromClient handles what a client may send: requests in its own name, reads,
// watches and probes. The client's link shows who asks, so that what is not
// held, or has been answered, needs no signature.
func (h *Host) fromClient(from Source, m *message.Message) (worth bool) {
	if p, ok := m.Probe(); ok {
		return h.onProbe(from.Client, p)
	}
	if q, ok := m.Read(); ok {
		h.refuseDamaged(from.Client, q.Keyspace)
		h.refuseDiverged(from.Client, q.Keyspace)
		return h.onRead(from.Client, q)
	}
	if f, ok := m.StateFetch(); ok && h.exec.Control() != nil {
		h.auditGuest(from.Client, f)
		return h.serving.queueGuest(h.exec.Control(), from.Client, f)
	}
	if q, ok := m.Watch(); ok {
		return h.watchers.add(from.Client, q)
	}
	q, ok := m.Request()
	if !ok || q.Client != from.Client {
		h.event(pbft.Event{Kind: pbft.EventIgnored, Reason: message.ReasonRelayed, Peer: pbft.FromClient, Of: m.Kind()})
		return false
	}
	h.refuseDamaged(from.Client, q.Keyspace)
	if h.refuseDiverged(from.Client, q.Keyspace) && !h.ordersWhileDiverged(q) {
		return false
	}
	switch v, verdict := h.replica.AdmitMessage(pbft.FromClient, m, h.opener, h.answered); {
	case verdict == pbft.VerdictDuplicate:
	case verdict == pbft.VerdictThrottled:
		h.reply(q, message.Reply{Status: message.Busy})
	case verdict == pbft.VerdictInvalid:
		h.junk(from, m.Frame, message.ErrSignature)
	case (h.full || h.replica.Crowded()) && h.grows(q), h.exec.WastesEvents(q) && !h.replica.Awaits(q):
		h.reply(q, message.Reply{Status: message.NoSpace})
	case !h.local.AdmitsParts(q, 10*uint64(h.now), h.wall) && !h.replica.Awaits(q): // a tick is 10 ms
		h.reply(q, message.Reply{Status: message.Busy})
	default:
		return h.stepReceived(pbft.FromClient, v)
	}
	return false
}

// onRead answers a read that needs no read barrier, and has any other wait there.
func (h *Host) onRead(client auth.PublicKey, q *message.Read) (worth bool) {
	if h.subscriptions.carries(q) {
		if opening, valid := h.subscriptions.receive(client, q); !opening {
			return valid
		}
	}
	if (h.awaitsCommit() && isUsageQuery(q)) || !h.answerQuery(client, q) {
		h.beginRead(pbft.Reading{Client: client, Read: q})
	}
	return true
}

// auditGuest notes a fetch of the state by a key that is not joining the group.
func (h *Host) auditGuest(key auth.PublicKey, f *message.StateFetch) {
	rights := h.exec.Control()
	if h.o.Audit == nil || rights.Learner(key) {
		return
	}
	e := trail.Event{Kind: trail.StateRead, Client: key, Number: uint64(f.Seq)}
	if !rights.Policy.MayBackUp(key) {
		e.Refusal = trail.Denied
	}
	h.exec.Observe(e)
}

// stepReceived steps an admitted message and reports whether the core accepted it too.
func (h *Host) stepReceived(from int, v message.Verified) bool {
	h.replica.Step(pbft.Received{From: from, Message: v}, &h.eff)
	verdict := h.eff.Verdict
	h.apply()
	h.drain()
	return verdict == pbft.VerdictAccept
}

// junk is a frame that did not decode or open.
func (h *Host) junk(from Source, f *wire.Frame, err error) {
	if errors.Is(err, message.ErrScope) {
		h.elsewhere(from, f)
		h.event(pbft.Event{Kind: pbft.EventIgnored, Reason: message.ReasonUnwanted, Peer: from.Replica, Digest: f.Digest(), Of: message.Kind(f.Kind)})
		return
	}
	h.step(pbft.Invalid{From: from.Replica, Frame: f})
	if from.Replica != pbft.FromClient {
		h.blame(from.Replica, f, err)
	}
}
