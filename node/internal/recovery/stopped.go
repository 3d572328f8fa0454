package recovery

import (
	"context"
	"crypto/ed25519"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/jobs"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

const (
	probeTimeout = 5 * time.Second
	probesAtOnce = 128
)

// requireStopped refuses while a node of the survivors' cluster answers at an address that they know.
// Their locks cannot show that: a copy of a directory holds none, and other nodes may run.
func requireStopped(ctx context.Context, s *workcopy.State, to NewCluster) error {
	newest, nodes := s.Directory, admin.NodeKeys(s.Directory)
	for _, x := range s.Survivors {
		if d, _ := datadir.Open(x.Dir); d != nil && d.Directory.Version > newest.Version { // Survivors has reported its errors
			newest = d.Directory.Snapshot
		}
	}
	if !protocol.Has(s.Protocol, protocol.Directory) {
		nodes = nil
		for id, member := range s.Members.Nodes {
			nodes = append(nodes, route.Node{ID: id, Node: member})
		}
	} else if newest != s.Directory {
		nodes = append(nodes, admin.NodeKeys(newest)...)
	}
	if err := admin.CheckFaulty(newest, to.Faulty); err != nil {
		return err
	}
	running, err := runningNodes(ctx, slices.DeleteFunc(nodes, func(n route.Node) bool { return slices.Contains(to.Faulty, n.ID) }), approvedGenesis(to))
	if err := interrupted(ctx); err != nil { // a probe that was cut short says nothing about its node
		return err
	}
	if len(running) > 0 {
		return advice.Refuse("stop all nodes, and only then copy their directories; name a node that you cannot stop with --faulty, or make a test copy with --rehearsal",
			"nodes %v of the old cluster are still running, or nodes with other keys have their addresses, so these directories may be outdated, and two clusters could take writes", running)
	}
	return err
}

// runningNodes returns the IDs of those at whose addresses a node answers, ascending. Any key counts,
// because outdated directories miss rotations, except those of the successor, which may be nil.
func runningNodes(ctx context.Context, nodes []route.Node, successor *client.Genesis) (ids []int, _ error) {
	_, key, err := ed25519.GenerateKey(nil) // a survivor's key would disturb its own node's links
	if err != nil {
		return nil, err
	}
	identity, err := transport.NewIdentity(key)
	if err != nil {
		return nil, err
	}
	running := make([]bool, len(nodes))
	err = jobs.Limited(ctx, probesAtOnce, len(nodes), func(ctx context.Context, i int) error {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		found := admin.Probe(ctx, identity, nodes[i].Node)
		running[i] = found == admin.SameKey || found == admin.OtherKey && !runsAt(ctx, identity, successor, nodes[i].Address)
		return nil
	})
	for i, n := range nodes {
		if running[i] {
			ids = append(ids, n.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), err
}

// runsAt reports whether a node of a genesis, which may be nil, proves its key at an address.
func runsAt(ctx context.Context, identity *transport.Identity, g *client.Genesis, address string) bool {
	return g != nil && slices.ContainsFunc(g.Nodes, func(n client.GenesisNode) bool {
		if n.Address != address {
			return false
		}
		key, err := files.ParseKey(n.Key)
		return err == nil && admin.Probe(ctx, identity, placement.Node{Key: key, Address: address}) == admin.SameKey
	})
}

// rehearses reports whether the new cluster is a rehearsal, which a signed proposal may say too.
func rehearses(to NewCluster) bool {
	g := approvedGenesis(to)
	return to.Rehearsal || g != nil && g.Recovered.Rehearsal
}

// approvedGenesis returns that of a signed proposal, or nil. createApproved explains what is wrong with one.
func approvedGenesis(to NewCluster) *client.Genesis {
	if len(to.Proposals) == 0 {
		return nil
	}
	p, err := admin.ReadProposal(to.Proposals...)
	if err != nil {
		return nil
	}
	g, err := files.ApprovedGenesis(p)
	if err != nil {
		return nil
	}
	return g
}
