package conn

import (
	"cmp"
	"slices"
	"time"
)

const (
	maxShardLinger = 25 * time.Millisecond
	fullShardBatch = 512 // operations, over all shards

	// These limits apply instead while all shards are overloaded.
	overloadLingerPerCall = time.Millisecond
	maxOverloadLinger     = 250 * time.Millisecond
)

// shardBatcher decides when the shards of tables send their queued writes.
//
// A caller that one shard answers returns to another. If each shard sent by itself, the
// replicas would order a stream of tiny requests, nearly one slot for each. So all shards
// wait until seven eighths of the recent callers are queued, and then send together.
// The wait is limited in proportion to the callers, and a single caller never waits.
//
// Overloaded replicas spread their answers over a longer time, and smaller requests would add to their load.
// Writes then wait up to twice as long as they would queue at the least loaded shard, so one slow shard changes nothing.
type shardBatcher struct {
	callers int       // the most writes that were pending at once since the last send
	active  time.Time // when one was last pending
	since   time.Time // when the oldest write was queued; zero: none is
	awaited time.Time // when writes were last queued while others were in flight
	turn    uint64    // counts the calls of sendShards
}

// linger returns how much longer to hold the queued writes; 0 means send now. pending
// counts those and the writes in flight.
func (b *shardBatcher) linger(now time.Time, queued, pending int, load shardLoad) time.Duration {
	if now.Sub(b.active) > maxShardLinger {
		b.callers = 0
	}
	if b.callers = max(b.callers, pending); pending > 0 {
		b.active = now
	}
	if queued == 0 {
		b.since = time.Time{}
		return 0
	} else if b.since.IsZero() {
		b.since = now
	}
	if pending > queued {
		b.awaited = now
	}
	if left := b.limit(queued, pending, load) - now.Sub(b.since); queued < b.callers*7/8 && left > 0 {
		return left
	}
	b.callers, b.since = pending, time.Time{}
	return 0
}

// limit returns how long the oldest queued write may wait in all.
func (b *shardBatcher) limit(queued, pending int, load shardLoad) (limit time.Duration) {
	returning := min(time.Duration(b.callers)*lingerPerCall, maxShardLinger)
	if slack := 2 * load.queueing(); slack > maxShardLinger {
		limit = min(time.Duration(b.callers)*overloadLingerPerCall, slack, maxOverloadLinger)
		if pending == queued { // only the callers of the last answer can still come
			limit = min(limit, max(b.awaited.Sub(b.since)+returning, 0))
		}
	}
	if queued < fullShardBatch {
		limit = max(limit, returning)
	}
	return limit
}

// shardLoad sums up the shards that have pending writes.
type shardLoad struct {
	shards       int
	usual, least time.Duration // the lowest latencies of any
	full         bool          // one has enough for a request
}

func (l *shardLoad) add(usual, least time.Duration, full bool) {
	if l.shards == 0 {
		l.usual, l.least = usual, least
	}
	*l = shardLoad{l.shards + 1, min(l.usual, usual), min(l.least, least), l.full || full}
}

// queueing returns how much of the quickest shard's latency is due to load and not to distance.
// It is 0 if a longer wait would not make requests fuller.
func (l *shardLoad) queueing() time.Duration {
	if l.shards < 2 || l.full {
		return 0
	}
	return max(l.usual-l.least, 0)
}

// flushShards ends a round for the loops of shards, and returns how long they still linger.
func (r *Router) flushShards() time.Duration {
	queued, pending := 0, 0
	var load shardLoad
	for _, l := range r.loops {
		if l.s.IsShard && l.core.Pending() > 0 {
			queued, pending = queued+l.core.Queued(), pending+l.core.Pending()
			usual, least := l.core.Latency()
			load.add(time.Duration(usual)*Tick, time.Duration(least)*Tick, l.core.QueueFull())
		}
	}
	if linger := r.shardBatcher.linger(time.Now(), queued, pending, load); linger > 0 || queued == 0 {
		return linger
	}
	r.sendShards()
	return 0
}

// sendShards stays below the number of requests that a group holds for one key, because a
// refused request is sent again only after a back-off. Shards take turns at that limit.
func (r *Router) sendShards() {
	requests := map[uint64]int{} // in flight, by group
	var waiting []*loop
	for _, l := range r.loops {
		if l.s.IsShard {
			if requests[l.m.Config.Group] += l.core.InFlight(); l.core.Queued() > 0 {
				waiting = append(waiting, l)
			}
		}
	}
	slices.SortFunc(waiting, func(a, b *loop) int { return cmp.Compare(a.shardTurn, b.shardTurn) })
	r.shardBatcher.turn++
	for _, l := range waiting {
		if cfg, before := l.m.Config, l.core.InFlight(); requests[cfg.Group] <= cfg.Params.ClientCount/2 {
			l.flush(l.core)
			requests[cfg.Group] += l.core.InFlight() - before
			l.shardTurn = r.shardBatcher.turn
		}
	}
}

// flushReads is flush without the writes.
func (l *loop) flushReads() {
	l.eff.Reset()
	l.core.FlushReads(&l.eff)
	l.apply()
}
