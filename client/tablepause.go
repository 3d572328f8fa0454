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

// hold calls add for all shards, and reports whether they have accepted.
func (p *tablePause) hold(ctx context.Context, t *Table, partsOnly bool) (held bool, _ error) {
	err := cmp.Or(t.eachShard(func(c *Client) error { return p.add(ctx, c, partsOnly) })...)
	return err == nil && p.rest == 0, err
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
