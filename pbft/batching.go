package pbft

const (
	fullBatchBytes = 32 << 10 // of requests that are worth a slot of their own
	// promptTimeouts is for how many view timeouts nothing is delayed after a backup has handed over a request.
	promptTimeouts = 4
)

// batching is what a primary needs to decide whether requests wait for a fuller batch.
type batching struct {
	busy        bool // see Replica.SetBusy
	promptUntil Ticks
}

// SetBusy says whether CPU time limits the process. Most of a slot's cost is fixed, so a busy
// primary collects short requests while its last slot is in flight.
func (r *Replica) SetBusy(busy bool) { r.batching.busy = busy }

// proposePromptly suspends the delay of batches, because a backup is timing this primary. A backup hands
// over what waits before it suspects a primary, so the delay cannot cause a view change [I9].
func (r *Replica) proposePromptly() {
	r.batching.promptUntil = r.now + promptTimeouts*r.p.ViewTimeout
}

// delaysBatch reports whether the pending requests wait for the slots in flight.
func (r *Replica) delaysBatch() bool {
	if !r.batching.busy || r.now < r.batching.promptUntil || r.log.next <= r.exec.ordered+1 {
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
		default:
			count, size = count+1, size+len(e.request.Frame().Raw())
		}
	}
	// A lone caller can have its answer, and be back, before its slot has executed here.
	return inFlight > 1 && count < r.p.BatchCount && size < fullBatchBytes
}
