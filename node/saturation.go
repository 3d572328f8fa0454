package node

import "time"

const (
	saturationPeriod = 100 * time.Millisecond
	// saturatedWait is the mean wait for a CPU that shows a lack of them. On an idle machine, timers are up to 1 ms late.
	saturatedWait = 2 * time.Millisecond
)

// saturation tells whether CPU time limits the node: either the process waits for a CPU, or the
// loop, which can use only one, works for most of the time. The loop lock guards it.
type saturation struct {
	wait time.Duration // a moving average

	began    time.Time     // of the present period
	work     time.Duration // of the loop in it
	loopBusy bool          // in the period before
}

// waited observes a wait for a CPU. A single one is never enough.
func (s *saturation) waited(wait time.Duration) { s.wait += (min(wait, 2*tick) - s.wait) / 16 }

// worked observes for how long the loop lock was held.
func (s *saturation) worked(took time.Duration) { s.work += took }

func (s *saturation) busy(now time.Time) bool {
	if elapsed := now.Sub(s.began); elapsed >= saturationPeriod {
		if elapsed-s.work > idleTime { // an idle node takes no samples
			s.wait = 0
		}
		s.began, s.work, s.loopBusy = now, 0, s.work > elapsed/2
	}
	return s.loopBusy || s.wait >= saturatedWait
}
