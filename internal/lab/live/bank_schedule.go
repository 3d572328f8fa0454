package live

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/lab/testbed"
)

const (
	minLatency, maxLatency = 2 * time.Millisecond, 20 * time.Millisecond // of a link, in each direction
	nodeKillPause          = 12 * time.Second
	movePause              = 3 * time.Second
)

// bankSchedule decides when bank run applies which fault. Each of its methods that takes a context runs until that ends.
type bankSchedule struct {
	*testbed.Cluster
	logf func(format string, args ...any)

	outages []outage
	moves   int
}

func (f *bankSchedule) congest(ctx context.Context) error {
	for ctx.Err() == nil {
		end := f.Congest(rand.IntN(len(f.Nodes)))
		sleep(ctx, 5*time.Second)
		end()
	}
	return nil
}

// killNodes kills a member of some shard's group, and starts it again. Only it may touch the processes.
func (f *bankSchedule) killNodes(ctx context.Context, c bankClient) error {
	for wait := nodeKillPause / 2; sleep(ctx, wait); wait = nodeKillPause {
		if err := f.Running(); err != nil {
			return err
		}
		shards := c.table.Keyspaces()
		members := c.Keyspace(shards[rand.IntN(len(shards))]).NodeIDs()
		p, began := f.Nodes[max(members[rand.IntN(len(members))], 0)], time.Now() // -1 is a member not yet known
		f.logf("node %d is killed", p.ID)
		if err := f.Restart(ctx, p.ID, testbed.DownTime); err != nil {
			return err
		}
		for _, err := p.State(ctx); err != nil && !p.Ended() && sleep(ctx, 100*time.Millisecond); {
			_, err = p.State(ctx)
		}
		f.outages = append(f.outages, outage{began, time.Now()})
	}
	return nil
}

// moveShards moves one shard after the other to another group, every second time to one of the liar's.
func (f *bankSchedule) moveShards(ctx context.Context, c bankClient) error {
	for sleep(ctx, movePause) {
		if err := f.moveShard(ctx, c); err == nil {
			f.moves++
		} else if ctx.Err() == nil {
			f.logf("a move has failed: %v", err) // a split or another move may be in the way
		}
	}
	return nil
}

func (f *bankSchedule) moveShard(ctx context.Context, c bankClient) error {
	shards, err := c.table.Shards(ctx)
	if err != nil {
		return err
	}
	return f.Move(ctx, shards[rand.IntN(len(shards))].Keyspace, f.logf, func(to testbed.Placement) bool {
		return f.moves%2 == 1 || slices.Contains(to.Nodes, bankLiar)
	})
}
