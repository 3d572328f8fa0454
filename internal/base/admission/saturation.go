package admission

import "time"

const (
	// idleTime is the pause after which the samples say nothing about the present.
	idleTime = 2 * time.Second
	// saturationPeriod spans ten ticks, so that one long round does not make the loop count as busy.
	saturationPeriod = 100 * time.Millisecond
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
func (s *Saturation) Waited(wait time.Duration) { s.wait += (min(wait, 2*tick) - s.wait) / 16 }

// Worked observes for how long the loop lock was held.
func (s *Saturation) Worked(took time.Duration) { s.work += took }

// Busy reports whether CPU time limits the node.
func (s *Saturation) Busy(now time.Time) bool {
	if elapsed := now.Sub(s.began); elapsed >= saturationPeriod {
		if elapsed-s.work > idleTime { // an idle node takes no samples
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
	const memory = 500 * time.Millisecond // the default view timeout
	wait = min(wait, memory/4)            // a single pause of the process is no overload
	q.mean += (wait - q.mean) * ((tick + wait) / time.Millisecond) / (memory / time.Millisecond)
}
