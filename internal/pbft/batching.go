package pbft

import "github.com/tagma-db/tagma/internal/pbft/message"

// fullBatchBytes is the size of requests that are worth a slot of their own.
const fullBatchBytes = 32 << 10

// SetBusy says whether CPU time limits the process. Most of a slot's cost is fixed, so a busy
// primary collects short requests while its last slot is in flight. A busy replica also takes
// what is late for queued, and waits longer before it fetches or repeats anything.
func (r *Replica) SetBusy(busy bool) { r.busy = busy }

// queueingTime returns for how long a frame may be waiting for a CPU, here or at its receiver. It
// leaves the other half of the view timeout for repairing a real loss. With many callers, the
// readers of their connections can keep a frame waiting although the node gets a CPU at once.
func (r *Replica) queueingTime() message.Ticks {
	if !r.busy && !r.holds.manyCallers {
		return 0
	}
	return r.p.ViewTimeout / 2
}

// handedOver reports whether a backup is timing a request. It hands over what waits before it suspects
// the primary. That request then ends every delay of its batch, so no delay can cause a view change [I9].
func (e *entry) handedOver() bool { return e.by != 0 }

// proposePromptly suspends the delays for a view timeout, because a backup has handed over a request that the primary had
// from its client. That backup is measuring the delays, and its messages may come too late to end them one by one.
func (r *Replica) proposePromptly() { r.holds.promptUntil = r.now + r.p.ViewTimeout }

// delaysBatch reports whether the pending requests wait for the slots in flight.
func (r *Replica) delaysBatch() bool {
	if !r.busy || r.now < r.holds.promptUntil || r.log.next <= r.exec.ordered+1 {
		return false
	}
	last := r.log.peek(r.log.next - 1)
	if last == nil || r.now >= last.arrived+r.p.ViewTimeout/4 { // backups relay a request at half the timeout
		return false
	}
	inFlight, count, size := 0, 0, 0
	for _, e := range r.pool.order {
		switch {
		case e.gone || e.waiting:
		case e.proposed:
			inFlight++
		case e.handedOver():
			return false
		default:
			count, size = count+1, size+len(e.request.Frame().Raw())
		}
	}
	// A lone caller can have its answer, and be back, before its slot has executed here.
	return inFlight > 1 && count < r.p.BatchCount && size < fullBatchBytes
}
