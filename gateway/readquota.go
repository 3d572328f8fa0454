package gateway

import (
	"context"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/kv"
)

// readQuota reserves the largest possible replies of a call before the call is sent. Most
// replies turn out to be small, so calls wait for their turn in a quarter of the budget,
// and a burst of them gets nobody refused.
type readQuota struct {
	turn    chan struct{} // capacity 1; calls that each took some of their tokens would block each other
	replies chan struct{} // holds a token for each reply of kv.MaxPayload bytes
}

func newReadQuota(b *budget) *readQuota {
	return &readQuota{turn: make(chan struct{}, 1), replies: make(chan struct{}, min(max(b.limit/4/kv.MaxPayload, 1), 1<<20))}
}

// run calls read with room for a number of replies, or with the whole quota if that is less.
// It refuses the call if there is no room within Timeout.
func (q *readQuota) run(ctx context.Context, replies int, read func() error) error {
	if replies == 0 {
		return read()
	}
	replies = min(replies, cap(q.replies))
	taken := q.take(ctx, replies)
	defer func() {
		for range taken {
			<-q.replies
		}
	}()
	if taken < replies {
		return connectionOf(ctx).refuse()
	}
	held := memory.NewHold(ctx)
	defer held.Release()
	if err := held.Set(replies * kv.MaxPayload); err != nil {
		return err
	}
	return read()
}

func (q *readQuota) take(ctx context.Context, tokens int) (taken int) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	select {
	case q.turn <- struct{}{}:
		defer func() { <-q.turn }()
	case <-ctx.Done():
		return 0
	}
	for ; taken < tokens; taken++ {
		select {
		case q.replies <- struct{}{}:
		case <-ctx.Done():
			return taken
		}
	}
	return taken
}
