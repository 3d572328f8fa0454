package node

import (
	"errors"
	"path/filepath"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/transport"
)

// slowLog calls a function before the WAL opens.
type slowLog struct {
	storage.FS
	before func()
}

func (f slowLog) List(dir string) ([]string, error) {
	if filepath.Base(dir) == dirLog {
		f.before()
	}
	return f.FS.List(dir)
}

// connectAs opens a connection with one node's key to another, and returns the first frame on it.
func (c *cluster) connectAs(from, to int) (*transport.Link, *wire.Frame) {
	inbox := transport.NewInbox(0)
	link := transport.Dial(transport.DialOptions{Address: c.nodes[to].peers.server.Addr().String(), AnyKey: true, Identity: c.nodes[from].peers.identity, Inbox: inbox})
	c.t.Cleanup(link.Close)
	pollUntil(c.t, "a frame on a new connection", func() bool { return inbox.Waiting(transport.Ordinary) })
	f, err := wire.Decode(inbox.Drain(nil, 1)[0].Frame)
	noError(c.t, err)
	return link, f
}

// expectRank checks in which queue a node puts the frames of a link, once it knows whether the sender is a member.
func (c *cluster) expectRank(link *transport.Link, from, to int, want transport.Rank) {
	c.t.Helper()
	n, key := c.nodes[to], c.nodes[from].peers.identity.Key()
	pollUntil(c.t, "the change of members", func() bool { return (n.peers.current()[key] != nil) == (want == transport.Preferred) })
	n.turn.Lock()
	defer n.turn.Unlock()
	link.Send([]byte("marker"))
	pollUntil(c.t, "the marker", func() (found bool) {
		for _, rank := range []transport.Rank{transport.Preferred, transport.Ordinary} {
			for _, r := range n.peers.inbox.Take(rank, nil, 1<<20) {
				if string(r.Frame) != "marker" {
					n.queued = append(n.queued, func() { n.deliver(r, scheduled{n}.Describe(r)) })
					continue
				}
				found = true
				if rank != want {
					c.t.Errorf("node %d gives node %d rank %d, want %d", to, from, rank, want)
				}
			}
		}
		return found
	})
	n.wake()
}

func TestRankFollowsTheMembers(t *testing.T) {
	t.Parallel()
	c := newTwoGroups(t)
	c.start(0, 1, 2, 3, 4)
	c.dirs, c.nodes = append(c.dirs, t.TempDir()), append(c.nodes, nil)
	added, err := Generate(c.dirs[5])
	noError(t, errors.Join(err, Adopt(c.dirs[5], c.genesis)))
	c.command(&directory.AddNodes{Nodes: []directory.Identity{{Node: placement.Node{Key: added.Public(), Address: testport.Address(t)}}}})
	noError(t, Join(c.ctx, Options{Dir: c.dirs[5]}))
	c.start(5)
	toSpare, _ := c.connectAs(3, 5)
	fromSpare, _ := c.connectAs(5, 3)
	fromLeaver, _ := c.connectAs(4, 3)
	c.command(&directory.SetNodeState{Nodes: []int{4}, State: directory.Draining})
	c.expectRank(toSpare, 3, 5, transport.Preferred)
	c.expectRank(fromSpare, 5, 3, transport.Preferred)
	c.expectRank(fromLeaver, 4, 3, transport.Ordinary)
	protected := c.nodes[3].peers.serverOptions().Protected
	if !protected(c.operator.Public()) || !protected(c.nodes[4].peers.identity.Key()) || protected(auth.NewSigner(c.key).Public()) {
		t.Error("operators and nodes must get descriptors before clients")
	}

	// A peer connects while a restarting node still opens its WAL.
	c.stop(3)
	var early *transport.Link
	var first *wire.Frame
	c.startOn(3, slowLog{storage.Disk(), sync.OnceFunc(func() { early, first = c.connectAs(1, 3) })})
	c.expectRank(early, 1, 3, transport.Preferred)
	if first.Kind != control.Kind {
		t.Errorf("an early connection got a frame of kind %d instead of the directory's version", first.Kind)
	}
	early.Close()
	c.write(c.app(client.DefaultKeyspace), "k", "v")
}
