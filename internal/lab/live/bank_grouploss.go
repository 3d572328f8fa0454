package live

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/inject"
)

// groupLoss takes the last four of eight nodes away. Transactions that need them leave parts in a
// healthy shard, which must still serve those that do not.
type groupLoss struct {
	frozen bool  // the nodes hang and keep their connections; otherwise they are killed
	via    []int // the client's coordinator nodes
}

func (l groupLoss) run(t *fairnessTrial, ctx context.Context) error {
	var up, down []string
	for shard, p := range t.shards {
		if slices.Max(p.Nodes) < replicas {
			up = append(up, t.routeIn(shard))
		} else if slices.Min(p.Nodes) >= replicas {
			down = append(down, t.routeIn(shard))
		}
	}
	if len(up) < 2 || len(down) == 0 {
		return fmt.Errorf("the case needs two shards on the first four nodes and one on the others, but they are at %v", t.shards)
	}
	c, err := openBank(ctx, client.Options{Dir: t.cluster.Dir, Timeout: 30 * time.Second, Coordinators: l.via})
	if err != nil {
		return err
	}
	defer c.Close()
	writing := func(callers int, timeout time.Duration, other string) workload {
		return workload{callers: callers, timeout: timeout, call: func(ctx context.Context, _, _ int) error { return c.putBoth(ctx, t.newKey(up[0]), t.newKey(other)) }}
	}
	if err := c.putBoth(ctx, t.newKey(up[0]), t.newKey(down[0])); err != nil { // the client connects to both groups
		return err
	}
	healthy := writing(4, 3*time.Second, up[1])
	before := healthy.run(ctx, 3*time.Second)
	for _, p := range t.cluster.Nodes[replicas:] {
		if !l.frozen {
			t.cluster.Kill(p.ID)
		} else if err := inject.Pause(p.Run); err != nil {
			return err
		}
	}
	async.Sleep(ctx, time.Second)
	doomed := writing(128, time.Second, down[0]).run(ctx, 15*time.Second)
	async.Sleep(ctx, 12*time.Second) // all their deadlines pass
	after := healthy.run(ctx, 6*time.Second)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	err = errors.Join(before.check("the writers before the outage"), after.check("the writers on healthy groups"))
	return errors.Join(t.cluster.Require(err == nil, "%v", err),
		t.printf("%s after_per_s=%.1f before_per_s=%.1f failed=%d longest_s=%.2f calls_to_lost_group=%d", t.name, after.rate(), before.rate(), after.failed, after.longest.Seconds(), doomed.failed))
}
