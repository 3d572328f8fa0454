package host

import (
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/state/readindex"
)

// Held tells of what messages make grow here, and in the core, how much there
// is, and how much there may be at most [I7].
func (h *Host) Held(tell func(what string, have, most int)) {
	if h.replica != nil { // else this replica was replaced
		h.replica.Held(tell)
	}
	guests, guestPins := 0, 0
	if h.o.Founding != nil {
		guests, guestPins = quorum.MaxN-backupSeat, 1+backupPins
	}
	tell("steps whose messages wait for a sync", len(h.barrier.gates), mostGates)
	// L slots above the last root; after a start all that the log repeated.
	tell("checkpoints", len(h.state.checkpoints.points), int(h.cfg.Params.Log)+len(h.cfg.Members)+guestPins+2+h.state.checkpoints.repeated)
	tell("watchers", len(h.watchers.list), maxWatchers)
	h.subscriptions.hub.Held(tell)
	tell("bytes of waiting indexed reads", h.reads.queue.bytes.Total(), readQueueBytes)
	tell("views of long reads", len(h.reads.running), h.reads.workers)
	tell("bytes of the read index", h.reader.IndexBytes(), readindex.MaxBytes)
	tell("questions for a state", len(h.serving.queue), servePerPeer*(len(h.cfg.Members)+guests))
}

// Waiting is the number of frames that wait for a sync.
func (h *Host) Waiting() int { return len(h.barrier.gates) }
