package records

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tagma-db/tagma/kv"
)

const (
	maxKnownLeases = 1 << 18 // bounds the memory of an Expiries to about 20 MB
	leaseReads     = 256     // in flight; the client batches them
)

// Expiries finds out when the keys of a dump expire, with one read for each lease. Set the exported fields.
type Expiries struct {
	ShardOf func(key []byte) int // shards choose their lease IDs independently
	// TimeToLive reads a lease in the keyspace or shard that holds a key.
	TimeToLive func(ctx context.Context, key []byte, id int64) (time.Duration, error)

	known map[shardLease]*time.Time // at most maxKnownLeases, and those of one page
}

type shardLease struct {
	shard int
	id    int64
}

// Of returns the time of each pair, or the zero time if it has no lease. A lease that has ended
// since its key was read gets the present time.
func (e *Expiries) Of(ctx context.Context, pairs []kv.KV) ([]time.Time, error) {
	if e.known == nil || len(e.known) >= maxKnownLeases {
		e.known = map[shardLease]*time.Time{}
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var reads sync.WaitGroup
	ends, slots := make([]*time.Time, len(pairs)), make(chan struct{}, leaseReads)
	for i, pair := range pairs {
		if pair.Lease == 0 || ctx.Err() != nil {
			continue
		}
		lease := shardLease{e.ShardOf(pair.Key), pair.Lease}
		if ends[i] = e.known[lease]; ends[i] != nil {
			continue
		}
		ends[i] = new(time.Time)
		e.known[lease] = ends[i]
		slots <- struct{}{}
		reads.Go(func() {
			left, err := e.TimeToLive(ctx, pair.Key, pair.Lease)
			if err != nil && !errors.Is(err, kv.CodeLeaseNotFound) {
				fail(err)
			}
			*ends[i] = time.Now().Add(left) // counted from the answer, so it is never too early
			<-slots
		})
	}
	reads.Wait()
	if err := context.Cause(ctx); err != nil {
		e.known = nil
		return nil, err
	}
	times := make([]time.Time, len(pairs))
	for i, end := range ends {
		if end != nil {
			times[i] = *end
		}
	}
	return times, nil
}
