package client

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

const maxPause = twophase.MaxPause * time.Millisecond

// tablePause holds back the writes of a table's shards for one attempt at a snapshot.
type tablePause struct {
	token uint64

	mu     sync.Mutex
	paused map[*shardNode]*Client // the shards that are paused or draining, or may be
	rest   time.Duration          // until the shards that have refused accept a pause; 0: none has
}

// add pauses a shard, or only keeps new transactions from it. It may be called concurrently.
func (p *tablePause) add(ctx context.Context, c *Client, partsOnly bool) error {
	reply, _, err := execute[kv.PauseReply](ctx, c, kv.Pause{Token: p.token, PartsOnly: partsOnly})
	p.mu.Lock()
	defer p.mu.Unlock()
	if reply.Paused || Unknown(err) {
		p.paused[c.part.node] = c
	} else if err == nil {
		p.rest = max(p.rest, time.Duration(reply.Millis)*time.Millisecond, time.Millisecond)
	}
	return err
}

// hold takes a step in all shards, and reports whether none has failed or refused.
func (p *tablePause) hold(t *Table, step func(c *Client) error) (held bool, _ error) {
	err := cmp.Or(t.eachShard(step)...)
	return err == nil && p.rest == 0, err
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
	for _, c := range p.paused {
		resuming.Go(func() { _, _ = c.Execute(ctx, kv.Pause{Token: p.token, Resume: true}) })
	}
	resuming.Wait()
}
