package host

import (
	"errors"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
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
	if kind := pbft.Kind(f.Kind); from.Replica != pbft.FromClient && (kind == pbft.KindProbe || kind == pbft.KindRead || kind == pbft.KindWatch) {
		from = Source{Replica: pbft.FromClient, Client: h.cfg.Members[from.Replica]} // a member may be a client too
	}
	h.refused = false
	if from.Replica != pbft.FromClient && h.bye == nil && !h.replica.Hears(from.Replica, f) {
		h.event(pbft.Event{Kind: pbft.EventIgnored, Reason: pbft.ReasonRate, Peer: from.Replica, Of: pbft.Kind(f.Kind)})
		return false
	}
	m, err := pbft.Decode(h.cfg, f)
	if err != nil && h.bye != nil {
		h.elsewhere(from, f)
		return false
	}
	if err != nil {
		h.junk(from, f, err)
		return false
	}
	if e, ok := m.Epochs(); ok {
		return h.onEpochs(from, e)
	}
	if h.bye != nil {
		return false
	}
	if from.Replica == pbft.FromClient {
		if goOn, worth := h.fromClient(from.Client, m); !goOn {
			return worth
		}
	} else if h.onState(from.Replica, m) {
		return !h.refused
	} else if !h.replica.Wants(from.Replica, m) {
		return m.Kind() != pbft.KindViewChange && m.Kind() != pbft.KindNewView // late votes are nobody's fault
	}
	checked := h.opener.Checked()
	v, err := h.opener.Open(m)
	h.replica.Paid(from.Replica, m, h.opener.Checked()-checked)
	if err != nil {
		h.junk(from, f, err)
		return false
	}
	if q, ok := m.Request(); ok && from.Replica == pbft.FromClient && (h.full || h.replica.Crowded()) && h.grows(q) {
		h.reply(q, pbft.Reply{Status: pbft.NoSpace})
		return
	}
	h.step(pbft.Received{From: from.Replica, Message: v})
	return !h.refused
}

// onState handles what belongs to the fetching of a state, and reports whether
// m does.
func (h *Host) onState(from int, m *pbft.Message) bool {
	f, fetch := m.StateFetch()
	b, blob := m.StateBlob()
	if fetch && m.Author() == from {
		h.onStateFetch(from, f)
	} else if blob && m.Author() == from {
		h.onStateBlob(from, m.Frame, b)
	}
	return fetch || blob
}

// fromClient handles what a client may send: requests in its own name, reads,
// and probes. It reports whether the message goes on to the core, else whether
// it was worth its cost. The client's link shows who asks, so that what is not
// held, or has been answered, needs no signature.
func (h *Host) fromClient(key auth.PublicKey, m *pbft.Message) (goOn, worth bool) {
	if p, ok := m.Probe(); ok {
		return false, h.onProbe(key, p)
	}
	if q, ok := m.Read(); ok {
		if !h.answerQuery(key, q) {
			h.step(pbft.Reading{Client: key, Read: q})
		}
		return false, true
	}
	if q, ok := m.Watch(); ok {
		return false, h.onWatch(key, q)
	}
	q, ok := m.Request()
	if !ok || q.Client != key {
		h.event(pbft.Event{Kind: pbft.EventIgnored, Reason: pbft.ReasonRelayed, Peer: pbft.FromClient, Of: m.Kind()})
		return false, false
	}
	switch h.replica.Room(q) {
	case pbft.RoomHeld:
		return false, false
	case pbft.RoomFull:
		h.reply(q, pbft.Reply{Status: pbft.Busy})
		return false, false
	}
	return !h.answered(q), false
}

// junk is a frame that did not decode or open.
func (h *Host) junk(from Source, f *wire.Frame, err error) {
	if errors.Is(err, pbft.ErrScope) {
		h.elsewhere(from, f)
		h.event(pbft.Event{Kind: pbft.EventIgnored, Reason: pbft.ReasonUnwanted, Peer: from.Replica, Digest: f.Digest(), Of: pbft.Kind(f.Kind)})
		return
	}
	h.step(pbft.Invalid{From: from.Replica, Frame: f})
	if from.Replica != pbft.FromClient {
		h.blame(from.Replica, f, err)
	}
}
