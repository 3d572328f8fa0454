package admission

import "time"

const (
	// samplePeriod is how often a node judges its load. One long round does not dominate ten ticks, and sorting all
	// waiting connections so often costs little. It is below the longest pause between newcomers.
	samplePeriod = 10 * Tick
	// saturatedWait is the mean wait for a CPU that shows a lack of them. On an idle machine, timers are up to 1 ms late.
	saturatedWait = 2 * time.Millisecond
)

// Saturation tells whether CPU time limits the node: either the process waits for a CPU, or the
// loop, which can use only one, works for most of the time.
type Saturation struct {
	wait time.Duration // a moving average

	began    time.Time     // of the present period
	work     time.Duration // of the loop in it
	loopBusy bool          // in the period before
}

// Waited observes a wait for a CPU. A single one is never enough.
func (s *Saturation) Waited(wait time.Duration) { s.wait += (min(wait, 2*Tick) - s.wait) / 16 }

// Worked observes for how long the loop lock was held.
func (s *Saturation) Worked(took time.Duration) { s.work += took }

// Busy reports whether CPU time limits the node.
func (s *Saturation) Busy(now time.Time) bool {
	if elapsed := now.Sub(s.began); elapsed >= samplePeriod {
		if elapsed-s.work > WaitMemory { // an idle node takes no samples
			s.wait = 0
		}
		s.began, s.work, s.loopBusy = now, 0, s.work > elapsed/2
	}
	return s.loopBusy || s.wait >= saturatedWait
}

// RunQueue is the mean time for which a goroutine has lately waited for a CPU, behind all others that can run.
type RunQueue struct {
	mean   time.Duration
	prompt bool // the last sample has not waited for a CPU
	idle   bool // nor did a request wait for others then
}

// Note adds a sample, which was begun a tick after the last had ended. It weighs the sample by the time
// that it covers. Otherwise the many short ones between two long waits would hide those.
func (q *RunQueue) Note(wait time.Duration, requestsWait bool) {
	q.prompt = wait < saturatedWait
	q.idle = q.prompt && !requestsWait
	if q.idle {
		q.mean = 0
	}
	wait = min(wait, viewTimeout/4) // a single pause of the process is no overload
	q.mean += (wait - q.mean) * ((Tick + wait) / time.Millisecond) / (viewTimeout / time.Millisecond)
}
