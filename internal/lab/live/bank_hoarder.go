package live

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// hoarderRetry is how long a hoarder waits for an expired lock to end before it tries to replace it.
const hoarderRetry = 500 * time.Millisecond

// hoarder holds all the locks that one client key may have in each shard. It sends one part of each
// transaction, replays it once, and replaces it after its deadline.
type hoarder struct {
	bankClient
	model.Forger
	lifetime time.Duration

	starts             int64        // calls of during
	first              atomic.Int64 // locks that it had at their beginnings
	requests, accepted atomic.Int64 // since then
}

// keysByShard returns so many keys for each shard.
func (h *hoarder) keysByShard(count int) [][][]byte {
	keys := make([][][]byte, len(h.table.Keyspaces()))
	for n, missing := 0, count*len(keys); missing > 0; n++ {
		key := fmt.Appendf(nil, "hostile-%d", n)
		if shard := h.table.ShardOf(key); len(keys[shard]) < count {
			keys[shard], missing = append(keys[shard], key), missing-1
		}
	}
	return keys
}

// during runs work once the hoarder has all its locks, and then has them released.
func (h *hoarder) during(ctx context.Context, work func() error) error {
	if _, err := h.table.Shards(ctx); err != nil {
		return err
	}
	keys := h.keysByShard(twophase.MaxClientPrepared)
	holding, stop := context.WithCancel(ctx)
	defer stop()
	var first, all sync.WaitGroup
	failures := make(chan error, len(keys)*twophase.MaxClientPrepared)
	for shard := range keys {
		for n, key := range keys[shard] {
			// Half of the locks wait for a participant, and half for a coordinator.
			sent, other := n%2, (shard+1+rand.IntN(len(keys)-1))%len(keys)
			var puts [2]kv.Put
			puts[sent], puts[1-sent] = kv.Put{Key: key, Value: randomBytes(benchValue)}, kv.Put{Key: keys[other][n]}
			first.Add(1)
			all.Go(func() { failures <- h.hold(ctx, holding, puts, sent, first.Done) })
		}
	}
	first.Wait()
	h.starts++
	err := work()
	stop()
	all.Wait()
	for err == nil && len(failures) > 0 {
		err = <-failures
	}
	return errors.Join(err, h.awaitUnlocked(ctx, allKeys))
}

// hold keeps one key locked until holding ends. The first deadlines are spread, so that locks
// expire at a steady rate from the start.
func (h *hoarder) hold(ctx, holding context.Context, puts [2]kv.Put, part int, begun func()) error {
	t := h.Forge(h.table, puts, time.Now().Add(hoarderRetry+rand.N(h.lifetime-hoarderRetry)))
	err := h.Send(ctx, t, part)
	if err == nil {
		h.first.Add(1)
	}
	for begun(); err == nil || model.IsRefusal(err); {
		if err == nil && !h.keep(ctx, holding, t, part) {
			_, err := h.Cancel(ctx, t)
			return err
		}
		if !async.Sleep(holding, hoarderRetry) {
			return nil
		}
		t = h.Forge(h.table, puts, time.Now().Add(h.lifetime))
		if err = h.Send(ctx, t, part); err == nil {
			h.accepted.Add(1)
		}
		h.requests.Add(1)
	}
	return err
}

// keep replays an accepted part, and waits for its deadline. It reports false if holding ends first.
func (h *hoarder) keep(ctx, holding context.Context, t *model.Forgery, part int) bool {
	since, deadline := time.Now(), time.UnixMilli(t.Deadline)
	if !async.Sleep(holding, time.Until(deadline.Add(-h.lifetime/2))) {
		return false
	}
	if time.Since(since) > hoarderRetry { // not all the first ones at once
		_ = h.Send(ctx, t, part) // it is refused
		h.requests.Add(1)
	}
	return async.Sleep(holding, time.Until(deadline))
}
