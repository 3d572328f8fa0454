package auditlog

import (
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/state/trail"
)

// class is a kind of entry with its own share of the queue.
type class uint8

const (
	ordered class = iota
	reads
	refusals
	logins
	backups
	connections
	classes
)

var classNames = [classes]string{reads: "reads", refusals: "refusals", logins: "failed-logins", backups: "backups", connections: "connections"}

// shares are in sixteenths of Options.QueueBytes.
var shares = [classes]int{ordered: 16, reads: 4, refusals: 1, logins: 1, backups: 1, connections: 1}

// Rate limits in short lines and seconds. All unknown keys count as one, because anybody can make more.
var (
	strangerLimit = flow.Limit{Burst: 100, Rate: 1}
	clientLimit   = flow.Limit{Burst: 1000, Rate: 10}
	classLimit    = flow.Limit{Burst: 10_000, Rate: 100}
)

const (
	maxSources = 4096 // further client keys share the limits of the zero key
	entryBytes = 128  // that a slot or an event takes beside its slices
)

// entry is a slot, the end of a gap, or a single event outside the order.
type entry struct {
	*trail.Slot
	class class
	gap   Reason
}

// source is what a rate limit applies to.
type source struct {
	class  class
	client [32]byte
}

// stateRead is what the many fetches of one backup have in common.
type stateRead struct {
	client      [32]byte
	seq, minute uint64
}

// queue holds entries for the writer. It never blocks, and accounts for all that it turns away.
type queue struct {
	limit int
	log   *slog.Logger
	began time.Time
	wake  chan struct{}

	dropped, suppressed atomic.Uint64

	mu         sync.Mutex
	entries    []entry           // by arrival; bounded by bytes
	bytes      [classes]int      // of entries
	taken      [classes]int      // of those that the writer has
	lost       map[uint64]uint64 // by hosted group, the last slot that was dropped after entries
	omitted    map[source]uint64 // events since takeOmitted; the keys are among those of buckets
	buckets    map[source]*flow.Bucket
	totals     [classes]flow.Bucket
	stateReads map[uint64]stateRead // the last of each hosted group
	warnings   flow.Bucket
}

func newQueue(limit int, log *slog.Logger) *queue {
	return &queue{limit: limit, log: log, began: time.Now(), wake: make(chan struct{}, 1),
		lost: map[uint64]uint64{}, omitted: map[source]uint64{}, buckets: map[source]*flow.Bucket{}, stateReads: map[uint64]stateRead{}}
}

func (q *queue) seconds(now time.Time) uint64 { return uint64(now.Sub(q.began) / time.Second) }

// full lets the last entry exceed the share, so that none is too large to pass.
func (q *queue) full(c class) bool { return q.bytes[c]+q.taken[c] >= q.limit/16*shares[c] }

func (q *queue) unlockAndWake() {
	q.mu.Unlock()
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

func (q *queue) addOrdered(e entry) {
	size := e.RequestBytes + entryBytes*(1+cap(e.Events))
	for i := range e.Events {
		size += 2 * len(e.Events[i].Result) // it keeps a buffer alive that has grown since
	}
	q.mu.Lock()
	defer q.unlockAndWake()
	if _, behindGap := q.lost[e.Group]; behindGap || q.full(ordered) {
		q.lost[e.Group] = max(q.lost[e.Group], e.Seq)
		q.drop(len(e.Events))
		return
	}
	q.entries, q.bytes[ordered] = append(q.entries, e), q.bytes[ordered]+size
}

func (q *queue) drop(events int) {
	total := q.dropped.Add(uint64(events))
	if q.warnings.Take(q.seconds(time.Now()), flow.Limit{Burst: 1, Rate: 1}, 60) {
		q.log.Error("the audit log's queue is full; dropping lines", "dropped", total)
	}
}

// addLocal calls keep for a copy of the event, if it admits that.
func (q *queue) addLocal(c class, group uint64, e *trail.Event, at time.Time, keep func() *trail.Slot) {
	q.mu.Lock()
	defer q.unlockAndWake()
	now := q.seconds(at)
	if c == backups {
		read := stateRead{e.Client, e.Number, now / 60}
		if q.stateReads[group] == read {
			return
		}
		q.stateReads[group] = read
	}
	from, limit := source{c, e.Client}, clientLimit
	if c == connections {
		from, limit = source{class: c}, strangerLimit
	} else if q.buckets[from] == nil && len(q.buckets) >= maxSources {
		from = source{class: c}
	}
	if q.buckets[from] == nil {
		q.buckets[from] = new(flow.Bucket)
	}
	cost := int64(1 + min(len(e.Keyspace)+len(e.Op), splitBytes)/256)
	switch {
	case c != reads && (!q.buckets[from].Take(now, limit, cost) || !q.totals[c].Take(now, classLimit, cost)):
		q.suppressed.Add(1)
		q.omitted[from]++
	case q.full(c):
		q.drop(1)
		q.omitted[from]++
	default:
		q.entries = append(q.entries, entry{Slot: keep(), class: c})
		q.bytes[c] += 2*entryBytes + len(e.Keyspace) + len(e.Op)
	}
}

// take returns all entries. They count against the shares until release.
func (q *queue) take() []entry {
	q.mu.Lock()
	defer q.mu.Unlock()
	entries := q.entries
	for _, group := range slices.Sorted(maps.Keys(q.lost)) {
		entries = append(entries, entry{Slot: &trail.Slot{Group: group, Seq: q.lost[group]}, gap: overflow})
	}
	clear(q.lost)
	q.entries, q.taken, q.bytes = nil, q.bytes, [classes]int{}
	return entries
}

func (q *queue) release() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.taken = [classes]int{}
}

// takeOmitted returns how many events outside the order were turned away since the last call.
func (q *queue) takeOmitted() map[source]uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	omitted := q.omitted
	q.omitted = map[source]uint64{}
	return omitted
}
