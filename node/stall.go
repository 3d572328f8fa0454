package node

import "time"

const (
	stallTime   = 400 * time.Millisecond // a longer sync is slow
	stallWindow = 2 * time.Second        // between two slow syncs that show a stalling disk
)

// stallDetector tells a stalling disk from one slow sync. That is over by the time it is
// seen, so a view change would only add to the delay.
type stallDetector struct{ lastSlow time.Time }

// slowSync notes one that has just ended, and reports whether the disk is stalling.
func (s *stallDetector) slowSync(now time.Time, took time.Duration) (stalling bool) {
	stalling, s.lastSlow = now.Add(-took).Sub(s.lastSlow) < stallWindow, now
	return stalling
}
