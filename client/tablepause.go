package client

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/tagma-db/tagma/kv"
)

// restFactor is how many times as long as it was held up a shard may then refuse a snapshot.
const restFactor = 3

// tablePause holds back the writes of a table's shards for one attempt at a snapshot.
type tablePause struct {
	token uint64

	mu     sync.Mutex
	paused map[*shardNode]*Client // the shards that are paused or draining, or may be
	began  time.Time              // when the first of them answered
	turn   time.Time              // when the shards that have refused accept a pause; zero: none has
}

// rest returns how long it is after resume until all shards accept a pause, or 0 if none has refused or paused.
func (p *tablePause) rest() time.Duration {
	rest := max(time.Until(p.turn), 0)
	if len(p.paused) > 0 {
		rest = max(rest, restFactor*time.Since(p.began))
	}
	return rest
}

// add pauses a shard, or only keeps new transactions from it. It may be called concurrently.
func (p *tablePause) add(ctx context.Context, c *Client, partsOnly bool) error {
	reply, _, err := execute[kv.PauseReply](ctx, c, kv.Pause{Token: p.token, PartsOnly: partsOnly})
	p.mu.Lock()
	defer p.mu.Unlock()
	if reply.Paused || Unknown(err) {
		p.paused[c.part.node], p.began = c, cmp.Or(p.began, time.Now())
	} else if turn := time.Now().Add(time.Duration(reply.Millis) * time.Millisecond); err == nil && turn.After(p.turn) {
		p.turn = turn
	}
	return err
}

// hold takes a step in all shards, and reports whether none has failed or refused.
func (p *tablePause) hold(t *Table, step func(c *Client) error) (held bool, _ error) {
	err := cmp.Or(t.eachShard(step)...)
	return err == nil && p.turn.IsZero(), err
}

// drain keeps new transactions from all shards, and waits for their locks. That lets waiting splits
// switch, and their children accept transactions again, so it repeats until it meets no new shard.
func (p *tablePause) drain(ctx context.Context, t *Table) (held bool, err error) {
	held, err = p.hold(t, func(c *Client) error { return p.add(ctx, c, true) })
	for known := 0; held; known = len(p.paused) {
		if held, err = p.hold(t, func(c *Client) error { return p.awaitLocks(ctx, c) }); len(p.paused) == known {
			break
		}
	}
	return held, err
}

// awaitLocks drains a shard unless that has been done, and waits until it has no write lock.
func (p *tablePause) awaitLocks(ctx context.Context, c *Client) (err error) {
	p.mu.Lock()
	_, draining := p.paused[c.part.node]
	p.mu.Unlock()
	if !draining {
		err = p.add(ctx, c, true)
	}
	if err == nil {
		_, err = c.barrier(ctx, allKeys)
	}
	return err
}

// resume ends the pauses, also after ctx has ended. Where that fails, they end by themselves.
func (p *tablePause) resume(ctx context.Context) {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), releaseTime)
	defer stop()
	var resuming sync.WaitGroup
	for _, c := range p.paused { // each is of Table.oneOfMany
		resuming.Go(func() { _, _ = c.Execute(ctx, kv.Pause{Token: p.token, Resume: true}) })
	}
	resuming.Wait()
}
