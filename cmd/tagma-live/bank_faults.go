package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/tool/proxy"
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

// slowLinks puts a proxy with a latency between any two nodes, and between the clients and each node.
// The nodes must not have started. It returns the addresses for clients.
func (f *bankFaults) slowLinks() (map[int]string, error) {
	if err := f.addProxies(); err != nil {
		return nil, err
	}
	addresses := map[int]string{}
	f.links = append(f.links, nil) // the clients' row, which closes with the others
	for id, member := range f.genesis.Nodes {
		link, err := proxy.New(nil, member.Address)
		if err != nil {
			return nil, err
		}
		f.links[len(f.nodes)], addresses[id] = append(f.links[len(f.nodes)], link), link.Address()
	}
	for _, link := range slices.Concat(f.links...) {
		if link != nil {
			link.Latency.Store(int64(minLatency + rand.N(maxLatency-minLatency)))
		}
	}
	return addresses, nil
}

func (f *bankFaults) setLinksOf(id int, to proxy.Fault) {
	for from, row := range f.links {
		for other, link := range row {
			if link != nil && (from == id || other == id) {
				link.There.Set(to)
				link.Back.Set(to)
			}
		}
	}
}

func (f *bankFaults) congest(ctx context.Context) error {
	for ctx.Err() == nil {
		id := rand.IntN(len(f.nodes))
		f.setLinksOf(id, congested)
		sleep(ctx, 5*time.Second)
		f.setLinksOf(id, proxy.Fault{})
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
		p.strike()
		<-p.gone
		sleep(ctx, downTime)
		if err := f.start([]int{p.id}); err != nil {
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
	shard := shards[rand.IntN(len(shards))]
	from, noHome := query[placement](ctx, f.cluster, "keyspace", "describe", shard.Keyspace)
	l, err := query[layout](ctx, f.cluster, "group", "ls")
	others := slices.DeleteFunc(l.Groups, func(g placement) bool {
		return g.Group == from.Group || f.moves%2 == 0 && !slices.Contains(g.Nodes, bankLiar)
	})
	if err = errors.Join(noHome, err); err != nil || len(others) == 0 {
		return cmp.Or(err, errors.New("the liar has no other group"))
	}
	to := others[rand.IntN(len(others))].Group
	if _, err := f.tagma(ctx, nil, "keyspace", "move", shard.Keyspace, fmt.Sprint(to), "--wait"); err != nil {
		return err
	}
	f.logf("shard %s of %d has moved from group %d to group %d", shard.Place, len(shards), from.Group, to)
	return nil
}
