package gateway

import (
	"slices"
	"sync/atomic"

	"github.com/tagma-db/tagma/client"
)

const (
	// maxLogBytes is the most that a log keeps for slow readers. One that is further behind reads from the cluster.
	maxLogBytes = 32 << 20
	// spareLogBytes is what it keeps of the events that all have read, for watchers that start just before the present.
	spareLogBytes = 512 << 10
)

// cursor is the position of one reader of a log, such as a stream with all its watchers.
type cursor struct {
	next atomic.Int64 // the lowest revision that it still needs
}

// eventLog is the newest events of a feed. The feed's lock guards it.
type eventLog struct {
	budget  *budget
	memory  reservation
	sharing bool // it is open, and so counts in budget.feeds

	recent   []client.Revision // all from first on, ascending; readers keep parts of it, so none is overwritten
	first    int64
	revision int64 // up to which it is complete; 0 while it is closed
	size     int
	trimAt   int             // the size at which it next looks for events that nobody needs
	cursors  map[*cursor]int // with the number of interests that have each
}

func newEventLog(b *budget) eventLog {
	return eventLog{budget: b, memory: reservation{parent: b}, cursors: map[*cursor]int{}}
}

// open takes a share of the budget.
func (l *eventLog) open() {
	if !l.sharing {
		l.sharing = true
		l.budget.feeds.Add(1)
	}
}

func (l *eventLog) releaseBudget() {
	if l.sharing {
		l.sharing = false
		l.budget.feeds.Add(-1)
	}
	l.memory.add(-l.memory.size())
}

// close empties the log, and gives its share back.
func (l *eventLog) close() {
	l.releaseBudget()
	l.recent, l.first, l.revision, l.size, l.trimAt = nil, 0, 0, 0, 0
}

func (l *eventLog) hold(c *cursor) { l.cursors[c]++ }

func (l *eventLog) release(c *cursor) {
	if l.cursors[c]--; l.cursors[c] == 0 {
		delete(l.cursors, c)
	}
}

// add appends the revisions that follow the log's, which are all events up to a revision.
func (l *eventLog) add(list []client.Revision, upTo int64) {
	for _, r := range list {
		if r.Number >= l.first {
			l.recent = append(l.recent, r)
			l.size += sizeOf(r)
		}
	}
	l.revision = upTo
	if share := l.budget.feedShare(); l.size > min(l.trimAt, maxLogBytes, share) {
		l.trim(share)
	}
	l.memory.add(int64(l.size) - l.memory.size())
}

// replace is add for revisions that start anywhere. If they leave a gap, the log starts anew with them.
func (l *eventLog) replace(from int64, list []client.Revision, upTo int64) {
	if from > l.revision+1 {
		l.recent, l.first = nil, from
	}
	l.recent = slices.Clip(l.recent[:l.at(from)])
	l.size = sizeOfAll(l.recent)
	l.add(list, upTo)
}

// trim drops the oldest revisions: those that no reader needs, and then those that do not fit.
// It drops many at once, because it copies the rest.
func (l *eventLog) trim(share int) {
	needed := l.revision + 1
	for c := range l.cursors {
		needed = min(needed, c.next.Load())
	}
	room := min(maxLogBytes, share)
	if l.size > room {
		room = room / 4 * 3
	}
	drop := 0
	for ; drop < len(l.recent); drop++ {
		r := l.recent[drop]
		fits := l.size <= room || (drop == len(l.recent)-1 && l.size <= share)
		if fits && (r.Number >= needed || l.size <= spareLogBytes) {
			break
		}
		l.size -= sizeOf(r)
		l.first = r.Number + 1
	}
	if drop > 0 {
		l.recent = append([]client.Revision(nil), l.recent[drop:]...)
	}
	l.trimAt = l.size + spareLogBytes
}

// between returns the revisions in a range that does not start before first.
func (l *eventLog) between(from, to int64) []client.Revision {
	return l.recent[l.at(from):l.at(to+1)]
}

func (l *eventLog) at(revision int64) int { return indexOfRevision(l.recent, revision) }

// lag returns how many revisions the slowest reader is behind the log.
func (l *eventLog) lag() (revisions int64) {
	for c := range l.cursors {
		revisions = max(revisions, l.revision+1-c.next.Load())
	}
	return revisions
}

// sizeOf estimates the memory of a revision.
func sizeOf(r client.Revision) int {
	n := 64
	for _, e := range r.Events {
		n += 256 + len(e.KV.Key) + len(e.KV.Value)
		if e.Prev != nil {
			n += 256 + len(e.Prev.Key) + len(e.Prev.Value)
		}
	}
	return n
}

func sizeOfAll(list []client.Revision) (bytes int) {
	for _, r := range list {
		bytes += sizeOf(r)
	}
	return bytes
}
