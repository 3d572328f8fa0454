package records

import (
	"math"
	"slices"
)

// The cost of a put is its bytes, and at least minCost, so one limit bounds both bytes and puts.
const (
	minCost        = 2 << 10
	tableBatchCost = 256 * minCost  // the client packs so many puts into one request
	shardCost      = 1024 * minCost // in flight for one shard
	busyCost       = 2048 * minCost // in flight for all, from which on a shard gets one batch at a time
	totalCost      = 8192 * minCost // in flight for all
)

func (x *line) cost() int { return max(len(x.op.Key)+len(x.op.Value), minCost) }

// shardQueues decides which lines to send. Each request costs a round of consensus, so a shard
// gets its lines in batches. A shard that does not answer holds only its own share of totalCost.
type shardQueues struct {
	shardOf   func(key []byte) int
	batchCost int
	shards    []*shardQueue // by number
	ready     []*shardQueue // those that wait only for totalCost, in the order of their turns
	inFlight  int           // cost
}

// shardQueue is the lines of one shard.
type shardQueue struct {
	lines            []*line // not sent yet, oldest first; bounded by the Loader's buffer
	queued, inFlight int     // cost
	due              bool    // lines need not fill a batch
	ready            bool    // it is in shardQueues.ready
}

func newShardQueues(shardOf func(key []byte) int, batchCost int) shardQueues {
	return shardQueues{shardOf: shardOf, batchCost: batchCost}
}

// add queues a line. If it is due, it does not wait for a full batch.
func (s *shardQueues) add(x *line, due bool) {
	number := s.shardOf(x.op.Key)
	for len(s.shards) <= number {
		s.shards = append(s.shards, new(shardQueue))
	}
	q := s.shards[number]
	x.queue, q.lines = q, append(q.lines, x)
	q.queued += x.cost()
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
	switch full := q.queued >= s.batchCost; {
	case q.ready:
	case q.inFlight == 0 && (full || q.due),
		full && s.inFlight < busyCost && q.inFlight+max(s.batchCost, q.lines[0].cost()) <= shardCost:
		q.ready, s.ready = true, append(s.ready, q)
	}
}

// take returns the next batch, which is then in flight, or nothing.
func (s *shardQueues) take() []*line {
	if len(s.ready) == 0 || s.inFlight+s.batchCost > totalCost {
		return nil
	}
	q, n, cost := s.ready[0], 0, 0
	for ; n < len(q.lines) && cost < s.batchCost; n++ {
		cost += q.lines[n].cost()
	}
	batch := slices.Clone(q.lines[:n])
	clear(q.lines[:n]) // or acknowledged lines would stay in memory
	q.lines, s.ready = q.lines[n:], s.ready[1:]
	q.queued, q.inFlight, s.inFlight = q.queued-cost, q.inFlight+cost, s.inFlight+cost
	q.ready, q.due = false, q.due && len(q.lines) > 0
	s.schedule(q)
	return batch
}

// ended notes that a line is no longer in flight.
func (s *shardQueues) ended(x *line) {
	x.queue.inFlight -= x.cost()
	s.inFlight -= x.cost()
	s.schedule(x.queue)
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
