package storage

import "time"

// Merges can fall behind although checkpoints are quick. Reads then consult more and more tables, and at
// stallSublevels all saves stop. Long before that, each save pauses in proportion to its size and to the
// unmerged flushes. Replicas pace writes by the time of their saves, so writers slow down gradually.
const (
	// delaySublevels is twice the number of unmerged flushes at which Pebble starts a merge.
	delaySublevels = 32
	// delayPerByte applies for each further one. At 64 of them, a store takes about 15 MB a second.
	delayPerByte = 2 * time.Nanosecond
	// maxMergeDelay bounds one pause, for which a stop of the node has to wait.
	maxMergeDelay = 3 * time.Second
)

// mergeDelay returns the pause in a save of some bytes.
func mergeDelay(bytes int, sublevels int32) time.Duration {
	return min(time.Duration(bytes)*time.Duration(max(sublevels-delaySublevels, 0))*delayPerByte, maxMergeDelay)
}

// yieldToMerges makes that pause, unless merges lack disk space and not time.
func (r *PebbleRows) yieldToMerges(bytes int) {
	if bytes < minFlushBytes || r.guard.starved.Load() {
		return
	}
	select {
	case <-time.After(mergeDelay(bytes, r.db.Metrics().Levels[0].Sublevels)):
	case <-r.failed:
	}
}
