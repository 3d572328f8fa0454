package recovery

import (
	"context"
	"crypto/ed25519"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/remote"
	"github.com/tagma-db/tagma/node/internal/workcopy"
	"github.com/tagma-db/tagma/transport"
)

const (
	probeTimeout = 5 * time.Second
	probesAtOnce = 128
)

// requireStopped refuses while a node of the survivors' cluster answers at an address that they know.
// Their locks cannot show that: a copy of a directory holds none, and other nodes may run.
func requireStopped(s *workcopy.State, faulty []int) error {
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
	if err := admin.CheckFaulty(newest, faulty); err != nil {
		return err
	}
	running, err := runningNodes(slices.DeleteFunc(nodes, func(n route.Node) bool { return slices.Contains(faulty, n.ID) }))
	if len(running) > 0 {
		return advice.Refuse("stop all nodes, and only then copy their directories; name a node that you cannot stop with --faulty, or make a test copy with --rehearsal",
			"nodes %v of the old cluster are still running, so these directories may be outdated, and two clusters could take writes", running)
	}
	return err
}

// runningNodes returns the IDs of those that prove their keys, ascending.
func runningNodes(nodes []route.Node) (ids []int, _ error) {
	_, key, err := ed25519.GenerateKey(nil) // a survivor's key would disturb its own node's links
	if err != nil {
		return nil, err
	}
	identity, err := transport.NewIdentity(key)
	if err != nil {
		return nil, err
	}
	running := make([]bool, len(nodes))
	err = remote.Limited(context.Background(), probesAtOnce, len(nodes), func(ctx context.Context, i int) error {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		running[i] = admin.Running(ctx, identity, nodes[i].Node)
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

// rehearses reports whether the new cluster is a rehearsal, which a signed proposal may say too.
func rehearses(to NewCluster) bool {
	if to.Rehearsal || len(to.Proposals) == 0 {
		return to.Rehearsal
	}
	p, err := admin.ReadProposal(to.Proposals...)
	if err != nil {
		return false // createApproved explains what is wrong with it
	}
	if _, founds := p.Command.(*directory.Rebuild); !founds {
		return false
	}
	g, err := files.ApprovedGenesis(p)
	return err == nil && g.Recovered.Rehearsal
}
