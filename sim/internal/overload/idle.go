package overload

import (
	"slices"
	"time"
)

// Wait is a way in which admission control keeps something waiting.
type Wait uint8

// Waits.
const (
	InQueue    Wait = iota // a frame is in a node's queue or in a backlog
	AfterBusy              // a node has refused a request, and has not got it since
	ForTurn                // a connection waits to be accepted, or for its handshake
	ForSeat                // it has proven its key
	AfterAlert             // a node has turned a dialer away, which backs off
	waits
)

// idling is for how long the nodes have done nothing while something waited.
type idling struct {
	all  time.Duration
	each [groupSize][waits]time.Duration
}

// watchIdling takes a sample in each tick.
func (w *world) watchIdling() {
	w.idling.all += tick
	if w.calls == 0 || slices.ContainsFunc(w.nodes[:], func(n *node) bool { return !n.idles() || len(n.pool) > 0 }) {
		w.idling.all = 0
	}
	w.result.LongestIdle = max(w.result.LongestIdle, w.idling.all)
	for id, n := range w.nodes {
		for wait, waiting := range n.waiting() {
			idle := &w.idling.each[id][wait]
			*idle += tick
			if !waiting || !n.idles() {
				*idle = 0
			}
			w.result.NodeIdle[wait] = max(w.result.NodeIdle[wait], *idle)
		}
	}
	w.after(tick, w.watchIdling)
}

// idles reports whether a running node has spent no CPU time since the last sample.
func (n *node) idles() bool { return !n.dead && n.workedUntil <= n.w.now-tick }

// waiting reports what waits only for this node's admission control. While the disks stall, requests also wait for those.
// While a full batch waits for a slot, a further request would wait behind it.
func (n *node) waiting() [waits]bool {
	w := n.w
	stalled := w.now >= w.StallAt && w.now < w.StallAt+w.Stall
	batched := len(w.nodes[primary].unproposed) >= w.cfg.Params.BatchCount
	_, deferred := n.scheduler.Deferred()
	return [waits]bool{
		InQueue:    !stalled && !batched && (deferred || n.scheduler.Ready()),
		AfterBusy:  !stalled && len(n.refused) > 0,
		ForTurn:    n.server.backlog.Len()+n.server.acceptor.Occupancy().Waiting > 0,
		ForSeat:    n.server.postponed > 0,
		AfterAlert: w.backingOff[n.id] > 0,
	}
}
