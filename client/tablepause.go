package client

import (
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
	paused []*Client     // of the shards that are paused, or may be
	rest   time.Duration // until the shards that have refused accept a pause; 0: none has
}

// add pauses a shard. It may be called concurrently.
func (p *tablePause) add(ctx context.Context, c *Client) error {
	reply, _, err := execute[kv.PauseReply](ctx, c, kv.Pause{Token: p.token})
	p.mu.Lock()
	defer p.mu.Unlock()
	if reply.Paused || Unknown(err) {
		p.paused = append(p.paused, c)
	} else if err == nil {
		p.rest = max(p.rest, time.Duration(reply.Millis)*time.Millisecond, time.Millisecond)
	}
	return err
}

// resume ends the pauses, also after ctx has ended. Where that fails, they end after maxPause.
func (p *tablePause) resume(ctx context.Context) {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), releaseTime)
	defer stop()
	var resuming sync.WaitGroup
	for _, c := range p.paused {
		resuming.Go(func() { _, _ = c.Execute(ctx, kv.Pause{Token: p.token, Resume: true}) })
	}
	resuming.Wait()
}
