package exec

import "github.com/tagma-db/tagma/internal/cluster/protocol"

// Successive checkpoints of a busy group rewrite mostly the same leaves, so such a group defers its
// periodic boundaries. Everything here follows from the order and from replicated state.
const (
	// maxIntervalTime is the agreed time, in milliseconds, after which no boundary is deferred. Without
	// deferral, a write can wait as long for an idle checkpoint. A longer time would make verified reads
	// staler, because a replica that has lost its quorum cannot ask for a checkpoint.
	maxIntervalTime = intervalTime + pauseTime
	// pauseTime is the gap between two slots, in milliseconds, in which replicas take an idle
	// checkpoint by default. Each of those hashes all changes since the boundary again.
	pauseTime = 1000

	workUnits = 1024 // in Params.IntervalSize
	minWork   = 1    // a smaller checkpoint is too cheap to defer
	maxWork   = 320  // a larger one would take too much memory
)

// Work returns the bytes of requests and changes since the last boundary.
func (x *Executor) Work() uint64 { return x.state.bytes }

// MayDefer reports whether the work since the last boundary lets the group defer the next. A group
// without a control state never does, because its members could not ask for a checkpoint.
func (x *Executor) MayDefer() bool {
	size := uint64(x.epoch.Config.Params.IntervalSize)
	return x.Has(protocol.LazyBoundaries) && x.hasControl() && x.Work() >= size*minWork/workUnits && x.Work() < size*maxWork/workUnits
}

// boundaryDue returns when a deferred boundary needs a slot, or 0. If requests stop, the idle
// checkpoint would come too late.
func (x *Executor) boundaryDue() int64 {
	if g := x.state; g.Time-g.since >= intervalTime && !g.Partial && x.MayDefer() {
		return g.since + maxIntervalTime
	}
	return 0
}

// periodicBoundary reports whether the time or the number of slots makes the slot a boundary. multiple
// says that its number is a multiple of K, and previous is the agreed time of the slot before.
func (x *Executor) periodicBoundary(t *tracked, multiple bool, previous int64) bool {
	g := x.state
	if t.has(protocol.LazyBoundaries) && g.Seq-g.boundary >= uint64(x.epoch.Config.Params.Interval) {
		return true // the log has room for 2K slots
	}
	return (multiple || g.Time-g.since >= intervalTime) && !x.defers(t, previous)
}

func (x *Executor) defers(t *tracked, previous int64) bool {
	g := x.state
	return t.has(protocol.LazyBoundaries) && t.control != nil && x.MayDefer() &&
		g.Time-g.since < maxIntervalTime && g.Time-previous < pauseTime && !t.control.NeedsCheckpoints(t.env)
}
