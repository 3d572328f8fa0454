package node

import (
	"slices"
	"sync"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// usualSeats is how many groups share a node's memory budget once there are several.
const usualSeats = 4

// driver is the Node as its pure part sees it. The caller holds the loop lock.
type driver struct{ *Node }

func (n driver) Send(to placement.Node, f *wire.Frame) { n.peers.toPeer(n.peer(to), f) }

func (n driver) Reply(to auth.PublicKey, f *wire.Frame) {
	n.endCall(to, f)
	n.peers.toClient(transport.Key(to), f)
}

func (n driver) Open(first *message.Config) (multihost.Resources, error) {
	dir := n.folder.Directory
	r := &replica{node: n.Node, first: first, log: n.o.Log, shares: 1}
	if self := dir.Node(n.folder.ID); self != nil && len(dir.Groups) > 1 {
		r.shares, r.log = max(usualSeats, len(self.Groups)), n.o.Log.With("group", first.Group)
	}
	size := first.Size()
	if g := dir.Group(first.Group); g != nil {
		size = g.Seats.Size()
	}
	if n.salvages.includes(first.Group) {
		return nil, multihost.ErrStoreBusy
	}
	err := datadir.AdoptSeed(n.o.Dir, first.Group, first.Base)
	if err != nil {
		return nil, err
	}
	if r.store, err = n.openOrSalvage(first.Group, r.shares, size > 1); err != nil {
		return nil, err
	}
	r.reads = newReadWorkers(n.disk, n.wake)
	r.worker, n.replicas = newWorker(n.wake), append(n.replicas, r)
	return r, nil
}

func (n driver) Remove(group uint64) error {
	if n.salvages.includes(group) {
		return multihost.ErrStoreBusy
	}
	return n.disk.removeStore(group)
}

// peer returns the link to a node, which it opens if there is none.
func (n *Node) peer(to placement.Node) *peer {
	x := n.peers.nodes[transport.Key(to.Key)]
	if x != nil && x.address == to.Address && x.id >= 0 {
		return x
	}
	id := -1
	if node := n.folder.Directory.NodeOf(to.Key); node != nil {
		if id = node.ID; node.Key == to.Key && n.folder.Directory.Version > 0 {
			to = node.Node // its groups learn of a new address one after the other
		}
	} else if r := n.replica(0); r != nil && r.cfg != nil && n.folder.Directory.Version == 0 {
		id = slices.Index(r.cfg.Members, to.Key)
	}
	return n.peers.link(to, id, n.folder.ID)
}

// replica returns the open replica or learner of a group, or nil.
func (n *Node) replica(group uint64) *replica {
	for _, r := range n.replicas {
		if r.first.Group == group {
			return r
		}
	}
	return nil
}

func plan(s *directory.Snapshot, now int64) (directory.Plan, bool) {
	p := planner.Next(s, now)
	return p, len(p) == 0 && planner.Settled(s)
}

// background runs work on its own goroutine, and then done in a round.
func (n *Node) background(work, done func()) {
	go func() {
		work()
		n.inRound(done)
	}()
}

// inRound has the next round call do, if the node still runs.
func (n *Node) inRound(do func()) {
	select {
	case n.calls <- func() { n.queued = append(n.queued, do); n.wake() }:
	case <-n.closing:
	}
}

// relink brings links, admission, memory shares and signature tables in line with the groups and the directory.
func (n *Node) relink() {
	var members []*peer
	var keys []auth.PublicKey
	for _, r := range n.replicas {
		r.store.upkeep.LimitMemTable(n.disk.memTable(len(n.replicas)))
		if r.host != nil {
			r.host.Plane().SetJournal(n.disk.memory.WriteBuffers(len(n.replicas)))
		}
		if r.members = nil; r.conf != nil {
			for _, member := range r.conf.Nodes {
				r.members = append(r.members, n.peer(member))
			}
			members, keys = append(members, r.members...), append(keys, r.cfg.Members...)
		}
	}
	dir := n.folder.Directory
	n.noteAddress(dir.Snapshot)
	n.peers.update(members, dir.Snapshot)
	n.peers.announce(dir)
	n.verifier.SetKeys(keys)
	n.verifier.dropRemovedKeys()
}

// directoryFile saves the node's copy of the directory in the background. A crash may
// lose the newest versions, which is safe: the WAL decides where the node may vote.
type directoryFile struct {
	version uint64 // the last that was given to save
	log     files.DirectoryLog
	writing sync.WaitGroup
}

func (f *directoryFile) save(o *Options, c *directory.Copy) {
	if f.version = c.Version; f.log.Stage(c) { // otherwise a writer is already waiting
		f.writing.Go(func() { warnUnsaved(o, f.log.Flush()) })
	}
}

func (f *directoryFile) close(o *Options, c *directory.Copy) {
	f.writing.Wait()
	warnUnsaved(o, f.log.Compact(c))
}

func warnUnsaved(o *Options, err error) {
	if err != nil {
		o.Log.Warn("cannot save the cluster directory", "error", err)
	}
}
