package records

import (
	"math"
	"slices"
)

// The cost of a put is its bytes, but has a minimum, so one limit bounds both bytes and puts.
const (
	keyspacePutCost = 2 << 10             // each put is a batch, and 1,024 are in flight
	tablePutCost    = 256                 // so 65,536 are in flight at most
	tableBatchCost  = 1024 * tablePutCost // the puts that fit into one request

	shardCost = 3 * tableBatchCost // in flight for one shard,
	quietCost = 2 << 20            // or more, as long as all together stay within this
)

// shardQueues decides which lines to send. Each request costs a round of consensus, so a shard
// gets its lines in batches. A shard that does not answer holds only its own share of the limit.
type shardQueues struct {
	shardOf   func(key []byte) int
	putCost   int // the least
	batchCost int
	shards    []*shardQueue // by number
	ready     []*shardQueue // those that wait only for the limit, in the order of their turns
	inFlight  int           // cost
}

// shardQueue is the lines of one shard.
type shardQueue struct {
	lines            []*line // not sent yet, oldest first; bounded by the Loader's buffer
	queued, inFlight int     // cost
	due              bool    // lines need not fill a batch
	ready            bool    // it is in shardQueues.ready
}

// add queues a line. If it is due, it does not wait for a full batch.
func (s *shardQueues) add(x *line, due bool) {
	number := s.shardOf(x.op.Key)
	for len(s.shards) <= number {
		s.shards = append(s.shards, new(shardQueue))
	}
	q := s.shards[number]
	x.queue, x.cost = q, max(len(x.op.Key)+len(x.op.Value), s.putCost)
	q.lines, q.queued = append(q.lines, x), q.queued+x.cost
	q.due = q.due || due
	s.schedule(q)
}

// flush makes all queued lines due.
func (s *shardQueues) flush() {
	for _, q := range s.shards {
		q.due = len(q.lines) > 0
		s.schedule(q)
	}
}

// schedule gives a shard a turn if it may send a batch.
func (s *shardQueues) schedule(q *shardQueue) {
	if q.ready || len(q.lines) == 0 {
		return
	}
	full, next := q.queued >= s.batchCost, max(s.batchCost, q.lines[0].cost)
	if q.inFlight == 0 && (full || q.due) || full && (q.inFlight+next <= shardCost || s.inFlight+next <= quietCost) {
		q.ready, s.ready = true, append(s.ready, q)
	}
}

// take returns the next batch, which is then in flight, or nothing. limit bounds the cost in flight.
func (s *shardQueues) take(limit int) []*line {
	if len(s.ready) == 0 || s.inFlight+s.batchCost > limit {
		return nil
	}
	q, n, cost := s.ready[0], 0, 0
	for ; n < len(q.lines) && cost < s.batchCost; n++ {
		cost += q.lines[n].cost
	}
	batch := slices.Clone(q.lines[:n])
	clear(q.lines[:n]) // or acknowledged lines would stay in memory
	q.lines, s.ready = q.lines[n:], s.ready[1:]
	q.queued, q.inFlight, s.inFlight = q.queued-cost, q.inFlight+cost, s.inFlight+cost
	q.ready, q.due = false, q.due && len(q.lines) > 0
	s.schedule(q)
	return batch
}

// ended notes that a batch is no longer in flight, and returns its cost.
func (s *shardQueues) ended(batch []*line) (cost int) {
	for _, x := range batch {
		cost += x.cost
	}
	q := batch[0].queue
	q.inFlight, s.inFlight = q.inFlight-cost, s.inFlight-cost
	s.schedule(q)
	return cost
}

// firstQueued returns the lowest number of a queued line, or math.MaxInt64.
func (s *shardQueues) firstQueued() int64 {
	first := int64(math.MaxInt64)
	for _, q := range s.shards {
		for _, x := range q.lines {
			first = min(first, x.number)
		}
	}
	return first
}
