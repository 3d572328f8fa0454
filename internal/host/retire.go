package host

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// farewell is what a member that was replaced has left to do. It may be the only
// one that knows how its epoch ended, and the others may need its vote in it: so
// it tells them until n−q+1 members of the next say that they know. One of those
// neither lies nor stops, and does not forget. f+1 could all be in a zone that then fails.
type farewell struct {
	heard  quorum.Set
	toldAt message.Ticks
}

const farewellEvery = 20 // ticks between two tellings

// farewellWitnesses is n−q+1, except in a group of three. The newcomer does not count, so that
// would take both others, and a key could not be rotated while one of them is down.
func farewellWitnesses(n quorum.Size) int {
	if n.F() == 0 {
		return 1
	}
	return n.Outages() + 1
}

// Unanimous reports whether every member says that it has the newest stable
// state: then the group can do without one for a moment. If not it asks them, for
// an idle group says nothing by itself.
func (h *Host) Unanimous() bool {
	if h.replica == nil || h.replica.Unanimous() {
		return h.replica != nil
	}
	h.step(pbft.LinkUp{Peer: message.ToAll})
	return false
}

// leave makes this replica one that was replaced: it votes no more.
func (h *Host) leave() {
	h.replica, h.retired, h.bye = nil, true, farewell{}
	h.barrier.positions, h.inputs = nil, nil
	h.serving.reset()
	h.event(pbft.Event{Kind: pbft.EventLeft, Reason: message.ReasonReplaced, Peer: -1})
	h.tellAll()
}

// tellAll sends all members what ended the epoch before theirs.
func (h *Host) tellAll() {
	if !h.retired || h.bye.toldAt != 0 && h.now < h.bye.toldAt+farewellEvery {
		return
	}
	h.bye.toldAt = max(h.now, 1)
	m := &message.Epochs{First: h.cfg.Epoch - 1, Closings: []*message.Closing{h.epochs.present().closing}}
	f := m.Frame(h.cfg)
	for id := range h.cfg.Members {
		h.outbox.ToReplica(id, f)
	}
}

// known hears from a member that it is in an epoch.
func (h *Host) known(from int, epoch uint64) {
	if !h.retired || from < 0 || epoch < h.cfg.Epoch || h.cfg.Before == nil || !slices.Contains(h.cfg.Before.Members, h.cfg.Members[from]) {
		return // a newcomer's key is unknown to those that have not heard: it cannot tell them
	}
	h.bye.heard.Add(from)
	if h.bye.heard.Len() >= farewellWitnesses(h.cfg.Size()) && h.halt == message.ReasonNone {
		h.halt = message.ReasonReplaced
		h.event(pbft.Event{Kind: pbft.EventHalted, Reason: h.halt, Peer: -1})
	}
}

// tell answers a source.
func (h *Host) tell(to Source, f *wire.Frame) {
	if to.Replica == pbft.FromClient {
		h.outbox.ToClient(to.Client, f)
	} else {
		h.outbox.ToReplica(to.Replica, f)
	}
}
