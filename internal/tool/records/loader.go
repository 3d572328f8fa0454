package records

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/kv"
)

// PutTimeout is the default limit for one put of a Loader.
const PutTimeout = time.Minute

const (
	lineOverhead        = 200      // bytes that a buffered line needs besides its key and value
	keyspaceBufferBytes = 3 << 20  // of the lines that are not acknowledged
	tableBufferBytes    = 64 << 20 // likewise; it lets the other shards run ahead of a slow one

	// A batch that is not full is sent after a linger. While the buffer is full, the input is not
	// what keeps a batch from filling, and small requests would only slow the cluster further.
	inputLinger        = 250 * time.Millisecond
	backpressureLinger = 2 * time.Second
)

// PutFunc is the Put method of a client or a table.
type PutFunc func(context.Context, kv.Put) (kv.PutReply, int64, error)

// PutAllFunc is the PutAll method of a table.
type PutAllFunc func(context.Context, []kv.Put) []error

// Loader puts lines, many at once. Lines of one key are put one after the
// other, so that the last one counts.
type Loader struct {
	Grant GrantFunc // must be set before a Job loads keys that expire

	leases         leasePool
	putAll         PutAllFunc
	putAllTimesOut bool // by itself
	timeout        time.Duration
	bufferBytes    int

	mu       sync.Mutex
	changed  sync.Cond
	queues   shardQueues
	limit    flightLimit
	latest   map[string]*line // by key, the last line in the buffer
	buffered int              // bytes, at most bufferBytes or one line
	full     bool             // Begin has found the buffer full since the last linger ended
	linger   *time.Timer      // nil unless it runs
	done     int64            // puts acknowledged or expired
	expired  int64            // lines whose time had passed before they were put
	failed   int64            // the lowest number of a put that has failed
	err      error            // the first failure
}

// line is one put that is not acknowledged.
type line struct {
	ctx    context.Context
	number int64
	op     Pair
	lease  *sharedLease // of its last attempt; nil if it does not expire, or has expired
	queue  *shardQueue  // nil while an earlier line of its key is not acknowledged
	cost   int          // in its queue
	err    error        // of its last attempt
	next   *line        // of the same key
}

func (x *line) bytes() int { return 2*len(x.op.Key) + len(x.op.Value) + lineOverhead }

// expired reports whether the last attempt has left the line out.
func (x *line) expired() bool { return !x.op.Expires.IsZero() && x.lease == nil }

// NewLoader returns a Loader for a keyspace that gives each put the time timeout.
func NewLoader(put PutFunc, timeout time.Duration) *Loader {
	putOne := func(ctx context.Context, ops []kv.Put) []error {
		_, _, err := put(ctx, ops[0])
		return []error{err}
	}
	return newLoader(putOne, timeout, keyspaceBufferBytes, shardQueues{shardOf: func([]byte) int { return 0 }, putCost: keyspacePutCost, batchCost: keyspacePutCost})
}

// NewTableLoader returns a Loader that sends each shard its lines in batches, whatever the pace
// of the others. The number that shardOf returns for a key may change at any time.
func NewTableLoader(putAll PutAllFunc, shardOf func(key []byte) int, timeout time.Duration) *Loader {
	return newLoader(putAll, timeout, tableBufferBytes, shardQueues{shardOf: shardOf, putCost: tablePutCost, batchCost: tableBatchCost})
}

// NewBatchLoader is NewTableLoader for a putAll that takes at most size puts. It has accordingly fewer in flight.
// A batch may wait for others in putAll, which must therefore apply the timeout itself.
func NewBatchLoader(putAll PutAllFunc, shardOf func(key []byte) int, size int, timeout time.Duration) *Loader {
	putCost := tableBatchCost / size
	l := newLoader(putAll, timeout, tableBufferBytes, shardQueues{shardOf: shardOf, putCost: putCost, batchCost: size * putCost})
	l.putAllTimesOut = true
	return l
}

func newLoader(putAll PutAllFunc, timeout time.Duration, bufferBytes int, queues shardQueues) *Loader {
	l := &Loader{putAll: putAll, timeout: timeout, bufferBytes: bufferBytes, queues: queues, limit: newFlightLimit(timeout),
		latest: map[string]*line{}, failed: math.MaxInt64}
	l.changed.L = &l.mu
	return l
}

// Wait sends what is buffered, unless a put fails. It returns, once no put is in flight, how many
// were acknowledged, the number of the first that was not (math.MaxInt64 if all were), and the first failure.
func (l *Loader) Wait() (done, unacknowledged int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.queues.flush()
	for l.send(); l.queues.inFlight > 0; {
		l.changed.Wait()
	}
	return l.done, min(l.failed, l.queues.firstQueued()), l.err
}

// Begin accepts a put as soon as the buffer has room, and returns false after a failure. The
// numbers must ascend.
func (l *Loader) Begin(ctx context.Context, number int64, op Pair) bool {
	x := &line{ctx: ctx, number: number, op: op}
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.err == nil && l.buffered > 0 && l.buffered+x.bytes() > l.bufferBytes {
		l.changed.Wait()
		l.full = true
	}
	if l.err != nil {
		return false
	}
	l.buffered += x.bytes()
	if earlier := l.latest[string(op.Key)]; earlier != nil {
		earlier.next = x
	} else {
		l.queues.add(x, false)
	}
	l.latest[string(op.Key)] = x
	l.send()
	if l.linger == nil {
		l.startLinger()
	}
	return true
}

func (l *Loader) startLinger() {
	wait := inputLinger
	if l.full {
		wait = backpressureLinger
	}
	l.linger = time.AfterFunc(wait, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.linger, l.full = nil, false
		l.queues.flush()
		l.send()
	})
}

// send starts the puts whose turn it is.
func (l *Loader) send() {
	for l.err == nil {
		batch := l.queues.take(l.limit.cost)
		if len(batch) == 0 {
			return
		}
		sent := l.limit.sent()
		go func() {
			l.try(batch)
			l.end(batch, sent)
		}()
	}
}

// try puts until each outcome is known or the time is up. To put the same pair
// twice does no harm.
func (l *Loader) try(batch []*line) {
	ctx, cancel := context.WithTimeout(batch[0].ctx, l.timeout)
	defer cancel()
	putting := ctx
	if l.putAllTimesOut {
		putting = batch[0].ctx
	}
	for len(batch) > 0 {
		if ready, ops := l.attachLeases(ctx, batch); len(ops) > 0 {
			for i, err := range l.putAll(putting, ops) {
				ready[i].err = err
			}
		}
		var again []*line
		for _, x := range batch {
			lostLease := x.lease != nil && errors.Is(x.err, kv.CodeLeaseNotFound) // it has ended, or a split has left it in another shard
			if x.err != nil && x.lease != nil {
				l.leases.discard(x.lease)
			}
			if (advice.Unknown(x.err) || lostLease) && ctx.Err() == nil {
				again = append(again, x)
			} else if x.err != nil {
				l.fail(x.err)
			}
		}
		batch = again
	}
}

// attachLeases returns the lines that can be put, with their puts. The others have expired, or have the error of their grant.
func (l *Loader) attachLeases(ctx context.Context, batch []*line) (ready []*line, ops []kv.Put) {
	var grants sync.WaitGroup
	now := time.Now()
	for _, x := range batch {
		x.lease, x.err = nil, nil
		if !x.op.Expires.After(now) {
			continue
		}
		lease, isNew := l.leases.take(leaseScope{l.queues.shardOf(x.op.Key), leaseEnd(x.op.Expires, now)},
			func(ttlSeconds int64) (int64, error) { return l.Grant(ctx, x.op.Key, ttlSeconds) })
		x.lease = lease
		if isNew {
			grants.Go(func() { _, _ = lease.id() }) // concurrent grants share requests; the result is read below
		}
	}
	grants.Wait()
	ready, ops = make([]*line, 0, len(batch)), make([]kv.Put, 0, len(batch))
	for _, x := range batch {
		if x.lease != nil {
			x.op.Lease, x.err = x.lease.id()
		}
		if x.err == nil && !x.expired() {
			ready, ops = append(ready, x), append(ops, x.op.Put)
		}
	}
	return ready, ops
}

func (l *Loader) end(batch []*line, sent departure) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.limit.ended(sent, l.queues.ended(batch))
	for _, x := range batch {
		l.buffered -= x.bytes()
		if x.err != nil {
			l.failed = min(l.failed, x.number)
			continue
		}
		if x.expired() {
			l.expired++
		}
		if l.done++; x.next != nil {
			l.queues.add(x.next, true) // a linger for each line of one key would add up
		} else {
			delete(l.latest, string(x.op.Key))
		}
	}
	l.send()
	l.changed.Broadcast()
}

// fail keeps the first failure: nothing more is begun. One that leaves an
// outcome open outweighs one that does not.
func (l *Loader) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil || advice.Unknown(err) && !advice.Unknown(l.err) {
		l.err = err
	}
	l.changed.Broadcast()
}
