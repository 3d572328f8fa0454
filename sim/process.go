package sim

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// process is the production code that a running node drives: a bareHost under
// protocol 1, and a fullNode from protocol 2 on.
type process interface {
	begin(now message.Ticks, wall int64)
	receive(from host.Source, f *wire.Frame)
	linkUp(peer *node)
	End()
	Stop()
	Close()
	Err() error
	Halted() message.Reason

	NeedsSync() bool
	Synced(position uint64)
	// carry returns the records that replace the log once the rows are durable up
	// to a slot, or nil if the log must stay.
	carry(flushed uint64) [][]byte
	Carried(position uint64)

	ran()
	needsFlush() bool
	flushed(seq uint64)

	// schedule arranges the next round that the process needs without any input.
	schedule()
}

// bareHost is one host without a control plane, as the first release ran it.
type bareHost struct {
	*host.Host
	n     *node
	alarm int64 // wall time of the round that is scheduled for Due; 0: none
}

// openBareHost starts n on its log. own are the records of its host.
func openBareHost(n *node, rec host.Recovery, records [][]byte) (p process, own [][]byte, err error) {
	w, o := n.w, n.hostOptions()
	o.Config, o.Signer, o.Verifier, o.Log, o.Outbox, o.Epoch = w.cfg, w.signers[n.id], w.verifier, n.disk, n.outbox(), n.entered
	host.KeepClosings(w.cfg, o.Store, n.chain)
	rec.Epochs = n.chain
	h, err := host.Open(o, rec)
	if err != nil {
		return nil, nil, err
	}
	n.host = h
	return &bareHost{Host: h, n: n}, records, nil
}

func (h *bareHost) begin(now message.Ticks, wall int64)     { h.Begin(now, wall) }
func (h *bareHost) receive(from host.Source, f *wire.Frame) { h.Receive(from, f) }
func (h *bareHost) linkUp(peer *node)                       { h.LinkUp(peer.id) }
func (h *bareHost) carry(flushed uint64) [][]byte           { return h.Carry(flushed) }
func (h *bareHost) ran()                                    { h.Ran() }
func (h *bareHost) needsFlush() bool                        { return h.NeedsFlush() }
func (h *bareHost) flushed(seq uint64)                      { h.Flushed(seq) }

func (h *bareHost) schedule() {
	n := h.n
	if h.Wakes() {
		n.tickSoon()
	} else if due := h.Due(); due != 0 && !n.awaitsLateSweep(due) && (h.alarm == 0 || due < h.alarm) {
		h.alarm = due
		n.call(max(micros(due-n.wall())*1000, 0)+tick, func() {
			h.alarm = 0
			n.round(nil)
		})
	}
}

// awaitsLateSweep reports whether an alarm, in wall time, is no earlier than a sweep of sessions
// that lies beyond the end of the run. Queueing it would look like a group that is not silent.
func (n *node) awaitsLateSweep(alarm int64) bool {
	if n.host == nil {
		return false
	}
	sweep := n.host.Plane().SweepDue()
	return alarm >= sweep && sweep > n.wall()+n.w.plan.sessions.Expiry/4
}
