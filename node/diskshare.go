package node

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/node/internal/cotenant"
)

// Nodes that share a file system usually start together, so the first counts follow each other quickly.
const leastRecount, mostRecount = 100 * time.Millisecond, 5 * time.Second

// diskShare divides the free space of a file system among the cluster's nodes that run on it. If each
// counted all of it, the planner would send each a copy that fits only once.
type diskShare struct {
	others atomic.Int64
}

// of returns this node's part of some free bytes. Any local user can add to the count, so there are no
// more parts than the cluster has nodes.
func (s *diskShare) of(bytes int64, nodes []*directory.Node) int64 {
	wanted, parts := 1+s.others.Load(), int64(0)
	for i := 0; i < len(nodes) && parts < wanted; i++ {
		if nodes[i] != nil && nodes[i].State != directory.Removed {
			parts++
		}
	}
	return bytes / max(parts, 1)
}

// room is multihost.Options.Room.
func (n *Node) room() (bytes int64, known bool) {
	bytes, known = n.disk.reserve.Left()
	return n.disk.share.of(bytes, n.folder.Directory.Nodes), known
}

// shareDisk keeps the count of the other nodes. A node that cannot count them takes itself to be alone.
func (n *Node) shareDisk() {
	usage, err := n.o.FS.GetDiskUsage(n.o.Dir)
	if err != nil || usage.TotalBytes == 0 {
		return
	}
	cluster := n.folder.Genesis.ID()
	mark, err := cotenant.Join(n.o.Dir, cluster[:], usage.TotalBytes)
	if err != nil {
		n.o.Log.Debug("cannot tell whether other nodes share the file system", "error", err)
		return
	}
	n.spawn(func(ctx context.Context) { n.countCotenants(ctx, mark) })
}

func (n *Node) countCotenants(ctx context.Context, mark *cotenant.Mark) {
	defer mark.Leave()
	for range async.Attempts(ctx, leastRecount, mostRecount) {
		others, err := mark.Others()
		if err == nil && n.disk.share.others.Swap(int64(others)) != int64(others) {
			n.o.Log.Info("dividing the free space among the nodes on this file system", "nodes", others+1)
			n.wake()
		}
	}
}
