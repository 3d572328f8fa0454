package gateway

import (
	"context"
	"errors"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/kv"
)

// Bounds of the interval of KeepRevisions. The longer one is etcd's.
const (
	minCompactInterval = time.Second
	maxCompactInterval = 5 * time.Minute
)

// KeepRevisions compacts all but the newest revisions, as etcd's revision mode does,
// until ctx ends. Any number of gateways may do so. It reports only the first of
// consecutive errors.
//
// A compaction fails the paged reads and lagging watches below it, so the interval
// doubles while the keyspace keeps changing.
func KeepRevisions(ctx context.Context, c *client.Client, revisions int64, report func(error)) {
	var compacted int64
	for interval, failed := minCompactInterval, false; ; {
		if !async.Sleep(ctx, interval) {
			return
		}
		now, err := c.Execute(ctx, kv.Access{Do: kv.AccessStatus})
		if target := now.Revision - revisions; err != nil || target <= 0 || target == compacted {
			interval = minCompactInterval
		} else {
			interval = flow.Backoff(interval, minCompactInterval, maxCompactInterval)
			if err = c.Compact(ctx, target); err == nil || errors.Is(err, kv.CodeCompacted) {
				compacted, err = target, nil
			}
		}
		if err != nil && !failed && ctx.Err() == nil {
			report(err)
		}
		failed = err != nil
	}
}

// reclaim waits for space to be freed, as the user of a call.
func (g *Gateway) reclaim(ctx context.Context, how func(*client.Client, context.Context) error) error {
	c, told := g.caller(ctx)
	return told(how(c, ctx))
}
