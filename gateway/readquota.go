package gateway

import (
	"context"
	"math"

	"golang.org/x/sync/semaphore"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/kv"
)

// narrowReplies is the most replies of a call that does not wait behind wider ones.
const narrowReplies = 2

// readQuota reserves the largest possible replies of a call before the call is sent. Most
// replies turn out to be small, so calls wait for their turn in a quarter of the budget,
// and a burst of them gets nobody refused. Calls with few replies have half of it to
// themselves, because one transaction over many shards can take all that it is offered.
type readQuota struct{ narrow, wide replyPool }

func newReadQuota(b *budget) *readQuota {
	return &readQuota{newReplyPool(b.limit / 8), newReplyPool(b.limit / 8)}
}

// run calls read with room for a number of replies, or with the size of the whole quota if that is less.
// It refuses the call if there is no room within Timeout.
func (q *readQuota) run(ctx context.Context, replies int, read func() error) error {
	if replies == 0 {
		return read()
	}
	if replies <= narrowReplies {
		return q.narrow.run(ctx, replies, read)
	}
	return q.wide.run(ctx, min(replies, q.narrow.size+q.wide.size), read)
}

// runWhole is run for a call whose replies must have room even if they exceed the quota. It is refused if the budget lacks that.
func (q *readQuota) runWhole(ctx context.Context, replies int, read func() error) error {
	return q.wide.run(ctx, replies, read)
}

// runPart is run for one of the many replies of a call that asks for each separately.
func (q *readQuota) runPart(ctx context.Context, read func() error) error {
	return q.wide.run(ctx, 1, read)
}

// replyPool is a weighted semaphore at which IP addresses take turns.
type replyPool struct {
	turn   *fairQueue          // chooses the one call that waits for tokens
	tokens *semaphore.Weighted // in a readQuota, each is a reply of kv.MaxPayload bytes
	size   int
}

func newReplyPool(bytes int64) replyPool { return newPool(bytes, kv.MaxPayload) }

func newPool(bytes, tokenBytes int64) replyPool {
	const waiting = math.MaxInt // the connection limit bounds them
	size := min(max(bytes/tokenBytes, 1), 1<<20)
	return replyPool{newFairQueue(1, waiting), semaphore.NewWeighted(size), int(size)}
}

func (p replyPool) run(ctx context.Context, replies int, read func() error) error {
	taken, ok := p.take(ctx, func() int { return replies })
	if !ok {
		return connectionOf(ctx).refuse()
	}
	defer p.giveBack(taken)
	held := memory.NewHold(ctx)
	defer held.Release()
	if err := held.Set(replies * kv.MaxPayload); err != nil {
		return err
	}
	return read()
}

// take waits for some tokens, or for the whole pool if that has fewer. It asks how many once the caller is next.
func (p replyPool) take(ctx context.Context, wanted func() int) (taken int, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	leave, err := p.turn.enter(ctx, hostOf(ctx), "")
	if err != nil {
		return 0, false
	}
	defer leave()
	tokens := min(wanted(), p.size)
	if tokens > 0 && p.tokens.Acquire(ctx, int64(tokens)) != nil {
		return 0, false
	}
	return tokens, true
}

func (p replyPool) giveBack(tokens int) { p.tokens.Release(int64(tokens)) }
