package host

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
)

// checkpoint is the state after one slot, to sign and to serve.
type checkpoint struct {
	seq     uint64
	time    int64
	next    wire.Digest // the configuration that ended an epoch with it
	root    wire.Digest // zero until it is computed
	version *engine.Version
	silent  bool          // only to serve
	asked   message.Ticks // when it was last asked for
	by      quorum.Set    // replicas that asked for no other since
	retired message.Ticks // when a newer one was stable, 0: none is

	backupAsked message.Ticks // when a backup last asked for it; 0: none has
}

// Ran says that what was first given to Options.Beside has run.
func (h *Host) Ran() {
	h.state.jobs.finish()
	h.drain()
}

// sign tells the core the root of the state after the last executed slot, once it is computed.
func (h *Host) sign(boundary bool) {
	c := h.state.checkpoint(boundary)
	c.silent = false
	if !c.root.IsZero() {
		h.rooted(c)
	}
}

// hashed is told that a checkpoint's root is computed.
func (h *Host) hashed(c *checkpoint) {
	if !c.silent {
		h.rooted(c)
	}
	if c.seq < uint64(h.state.checkpoints.stable) {
		h.state.checkpoints.retire(h.now)
	}
}

// certifyBase takes the certificate out of the closing that began the epoch. The core may
// not have seen it, and the next one may need a newcomer that waits to see this one.
func (h *Host) certifyBase() {
	x, have := h.epochs.present().closing, h.state.checkpoints.certificate
	if x == nil || h.cfg.Before == nil || have != nil && have.Seq >= h.cfg.Base.Seq {
		return
	}
	r := wire.NewReader(encodeClosing(x))
	r.Bytes(message.MaxConfiguration)
	if s, err := h.cfg.Before.Certified(r.Bytes(wire.MaxFrame), nil); err == nil {
		h.state.checkpoints.certificate = s
	}
}

// Holds reports whether the state after a slot is here, to be served.
func (h *Host) Holds(seq message.Seq) bool { return h.state.checkpoints.at(uint64(seq)) != nil }

// rooted tells the core.
func (h *Host) rooted(c *checkpoint) {
	k := message.Checkpoint{Seq: message.Seq(c.seq), Time: c.time, Root: c.root}
	if k.Seq != h.cfg.Base.Seq { // else it is the state with which the new epoch begins
		k.Mark = c.next
	}
	h.guardResults(k.Seq)
	h.inputs = append(h.inputs, pbft.Rooted{Checkpoint: k})
}

// checkpointer keeps the states that this replica must be able to sign or serve, and
// tracks which checkpoint is stable. A state is released once a newer one is stable and
// no replica is fetching it (D4).
type checkpointer struct {
	jobs     *background
	rows     *engine.Engine
	stable   message.Seq
	stableAt uint64        // log position of its certificate
	settled  message.Seq   // the newest whose certificate is durable
	signed   []message.Seq // later slots of checkpoints signed before the start
	points   []*checkpoint // ascending: the stable one, later ones, and older ones that are asked for
	repeated int           // of them those that the log repeated at the start
	leaving  []*checkpoint // to be closed once nobody reads them
	full     bool          // the disk is, so the space of a released state is freed at once

	retainable func() int64 // see engine.Engine.RetainableBytes

	certificate *message.Stable // the newest that a quorum has signed
	retaken     *engine.Version // replaces a checkpoint's version once it is hashed
	changes     uint64          // rises with each root and certificate
}

// at returns the checkpoint after a slot, or nil.
func (k *checkpointer) at(seq uint64) *checkpoint {
	if i := slices.IndexFunc(k.points, func(c *checkpoint) bool { return c.seq == seq }); i >= 0 {
		return k.points[i]
	}
	return nil
}

// settle reports whether the stable certificate has just become durable.
func (k *checkpointer) settle(synced uint64) bool {
	if k.settled == k.stable || k.stableAt > synced {
		return false
	}
	k.settled = k.stable
	return true
}

// certified returns the checkpoint of the newest certificate, or nil if it is not here.
func (k *checkpointer) certified() *checkpoint {
	if s := k.certificate; s != nil {
		if c := k.at(uint64(s.Seq)); c != nil && c.root == s.Root {
			return c
		}
	}
	return nil
}

// endPins releases outdated checkpoints when their space is needed. Otherwise the next
// stable checkpoint does, which an idle or full group never reaches.
func (k *checkpointer) endPins(now message.Ticks, full, defragmenting bool) {
	k.full = full
	if full || defragmenting {
		k.retire(now)
	}
}

// retire releases the checkpoints that are no longer needed.
func (k *checkpointer) retire(now message.Ticks) {
	k.points = slices.DeleteFunc(k.points, func(c *checkpoint) bool {
		old := !c.root.IsZero() && c.seq < uint64(k.stable)
		if old && c.retired == 0 {
			c.retired = now
		}
		if !old || k.pinned(c, now) {
			return false
		}
		k.release(c)
		return true
	})
}

func (k *checkpointer) release(c *checkpoint) {
	k.leaving = append(k.leaving, c)
	k.rows.Retire(c.version)
	k.jobs.run(func() {}, func() { // whoever reads it is done by now
		k.rows.Release(c.version)
		if k.leaving = k.leaving[1:]; k.full {
			k.rows.Reclaim()
		}
	})
}

// releaseAll releases every checkpoint. No job may be running.
func (k *checkpointer) releaseAll() {
	for _, c := range append(k.leaving, k.points...) {
		k.rows.Release(c.version)
	}
	if k.retaken != nil {
		k.rows.Release(k.retaken)
	}
	k.leaving, k.points, k.retaken = nil, nil, nil
}
