package flow

// Waiting describes a call that waits for room in a Window.
type Waiting[D Duration] struct {
	Left   D // until its deadline
	Waited D // since it was queued
}

// WaitingAt describes a call by the times at which it was queued and at which it expires.
func WaitingAt[D Duration](now, queued, deadline D) Waiting[D] {
	return Waiting[D]{Left: deadline - min(deadline, now), Waited: now - queued}
}

// InTime reports whether a call is worth sending if an answer needs so much time. One in the first
// half of its timeout always is, so that an outdated estimate cannot stop all calls.
func (w Waiting[D]) InTime(need D) bool { return w.Left > min(need, w.Waited) }

// NextInTime returns the index of the first call of a queue that is in time, or -1. Under lasting
// overload the oldest calls are always about to time out, and sending those would spend the path on
// outcomes that nobody learns. They stay in the queue until they expire.
func NextInTime[C any, D Duration](queue []C, need D, describe func(C) Waiting[D]) int {
	for i := range queue {
		if describe(queue[i]).InTime(need) {
			return i
		}
	}
	return -1
}
