package live

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/proxy"
)

const (
	minLatency, maxLatency = 2 * time.Millisecond, 20 * time.Millisecond // of a link, in each direction
	nodeKillPause          = 12 * time.Second
	movePause              = 3 * time.Second
)

// congested is what happens to all links of one node at a time.
var congested = proxy.Fault{Delay: 20 * time.Millisecond, Rate: 10e6 / 8}

// bankFaults disturbs a cluster. Each of its methods that takes a context runs until that ends.
type bankFaults struct {
	*cluster
	logf func(format string, args ...any)

	outages []outage
	moves   int
}

// slowLinks gives a latency to the link between any two nodes, and between the clients and each node.
// It returns the addresses for clients.
func (f *bankFaults) slowLinks() (map[int]string, error) {
	err := f.links.Add(inject.Clients, nil, f.addresses())
	for link := range f.links.All {
		link.Latency.Store(int64(minLatency + rand.N(maxLatency-minLatency)))
	}
	return f.links.Addresses(inject.Clients), err
}

func (f *bankFaults) congest(ctx context.Context) error {
	for ctx.Err() == nil {
		end := inject.Hinder(f.links.Around(rand.IntN(len(f.nodes))), congested)
		sleep(ctx, 5*time.Second)
		end()
	}
	return nil
}

// killNodes kills a member of some shard's group, and starts it again. Only it may touch the processes.
func (f *bankFaults) killNodes(ctx context.Context, c bankClient) error {
	for wait := nodeKillPause / 2; sleep(ctx, wait); wait = nodeKillPause {
		if err := f.running(); err != nil {
			return err
		}
		shards := c.table.Keyspaces()
		members := c.Keyspace(shards[rand.IntN(len(shards))]).NodeIDs()
		p, began := f.nodes[max(members[rand.IntN(len(members))], 0)], time.Now() // -1 is a member not yet known
		f.logf("node %d is killed", p.id)
		if err := f.restart(ctx, p.id, downTime); err != nil {
			return err
		}
		for _, err := p.state(ctx); err != nil && !p.ended() && sleep(ctx, 100*time.Millisecond); {
			_, err = p.state(ctx)
		}
		f.outages = append(f.outages, outage{began, time.Now()})
	}
	return nil
}

// moveShards moves one shard after the other to another group, every second time to one of the liar's.
func (f *bankFaults) moveShards(ctx context.Context, c bankClient) error {
	for sleep(ctx, movePause) {
		if err := f.moveShard(ctx, c); err == nil {
			f.moves++
		} else if ctx.Err() == nil {
			f.logf("a move has failed: %v", err) // a split or another move may be in the way
		}
	}
	return nil
}

func (f *bankFaults) moveShard(ctx context.Context, c bankClient) error {
	shards, err := c.table.Shards(ctx)
	if err != nil {
		return err
	}
	return f.move(ctx, shards[rand.IntN(len(shards))].Keyspace, f.logf, func(to placement) bool {
		return f.moves%2 == 1 || slices.Contains(to.Nodes, bankLiar)
	})
}
