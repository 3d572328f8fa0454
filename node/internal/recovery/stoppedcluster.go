package recovery

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// stoppedCluster is the part of Survivors that recovers the groups other than group 0, and
// divides the hash space among all of them. It keeps the stores of few groups open at a time.
type stoppedCluster struct {
	machine machine.Machine
	work    string
	nodes   []stoppedMember
	newest  *directory.Snapshot // of those that the nodes have saved

	parts  map[uint64]part // by group: its merged state, in a closed store
	states []*group.State  // of those
}

// stoppedMember is one surviving node.
type stoppedMember struct {
	root *replica // of group 0, which it need not be a member of
	logs map[uint64]multihost.History
}

// add replays a node's replica of group 0, and remembers its other logs.
func (c *stoppedCluster) add(d *datadir.Dir, root *replica, logs map[uint64]multihost.History) error {
	if c.newest == nil || d.Directory.Version > c.newest.Version {
		c.newest = d.Directory.Snapshot
	}
	c.nodes = append(c.nodes, stoppedMember{root, logs})
	if log := logs[0]; len(d.Directory.LiveGroups()) > 1 && log.Joined == nil && len(log.Records) == 0 && !root.report.Damaged {
		if err := os.RemoveAll(root.store.path()); err != nil { // a learner's, or one that is about to be deleted
			return err
		}
	} else {
		root.closings = d.Epochs
	}
	return root.replay(logs[0].Records, host.OpenRemains)
}

// complete adds the other groups to a state that has only group 0, whose store is open.
func (c *stoppedCluster) complete(s *State) error {
	root := s.parts[0]
	if err := s.readDirectory(root.store.remains); err != nil {
		return err
	}
	known := s.directory
	if c.newest.Version > known.Version { // group 0 has lost slots
		known = c.newest
	}
	if len(s.directory.LiveGroups()) == 1 && len(known.LiveGroups()) == 1 {
		s.parts[0].ranges = directory.Everything()
		return nil
	}
	if root.State.Seq == 0 && !s.complete {
		return errNoSurvivors
	}
	c.parts, c.states = map[uint64]part{0: root}, []*group.State{root.store.remains.Plane().State()}
	for _, n := range c.nodes {
		n.root.store.release()
	}
	for _, g := range known.LiveGroups()[1:] {
		if err := c.mergeGroup(s, g); err != nil {
			return err
		}
	}
	s.parts = nil
	for _, share := range group.Divide(s.directory, c.states) {
		if err := c.take(s, share); err != nil {
			return err
		}
	}
	slices.Sort(s.lossy)
	s.lossy = slices.Compact(s.lossy)
	s.complete = s.complete && len(s.lossy)+len(s.empty) == 0
	return nil
}

// mergeGroup finds the newest state of one group, if it has one, and notes what may be lost.
func (c *stoppedCluster) mergeGroup(s *State, g *directory.Group) error {
	var replicas []*replica
	for _, n := range c.nodes {
		r, err := c.replay(n, g)
		if r != nil {
			defer r.store.release()
			replicas = append(replicas, r)
		}
		if err != nil {
			return err
		}
	}
	merged, own, err := mergeAny(g.ID, replicas)
	if err != nil {
		return err
	}
	if own.Usable() {
		p := merged.parts[0]
		state := p.store.remains.Plane().State()
		c.parts[g.ID], c.states, s.protocol = p, append(c.states, state), max(s.protocol, p.store.remains.Protocol())
		s.unproven = append(s.unproven, merged.unproven...)
	}
	if own.Lossy(g) {
		s.lossy = append(s.lossy, g.ID)
	}
	return nil
}

// replay returns a node's replica of a group, or nil if it has nothing to tell. A member
// that has not joined tells that it has not voted.
func (c *stoppedCluster) replay(n stoppedMember, g *directory.Group) (_ *replica, err error) {
	node, log := n.root.store, n.logs[g.ID]
	joined := log.Joined != nil && (len(log.Records) > 0 || slices.Contains(g.Origin.Members.Keys(), n.root.key))
	if !joined && g.Seats.Of(n.root.key) < 0 {
		return nil, nil
	}
	x := &store{origin: datadir.GroupDir(node.origin, g.ID), dir: datadir.GroupDir(node.dir, g.ID), genesis: node.genesis, group: g}
	if x.check, err = datadir.NewMachineCheck(node.origin, c.machine); err != nil {
		return nil, err
	}
	r := &replica{store: x, key: n.root.key, report: &Survivor{Dir: x.origin, Node: n.root.report.Node, Damaged: n.root.report.Damaged}}
	if joined {
		r.closings = log.Joined.Closings.List
	} else if err := os.RemoveAll(x.path()); err != nil { // a learner's, or an earlier key's
		return nil, err
	}
	return r, r.unusable(r.replay(log.Records, host.OpenRemains), leaveOut)
}

// take adds the part of one share. Its store is the group's own if that fits, and otherwise a new one.
func (c *stoppedCluster) take(s *State, share group.Share) (err error) {
	if len(share.Missing) > 0 {
		if s.empty = append(s.empty, share.Group); share.Group != 0 {
			s.lossy = append(s.lossy, share.Group)
		}
	}
	if share.Group != 0 && len(share.Ranges) == 0 {
		return nil
	}
	p := c.parts[share.Group]
	if !share.AsIs || share.Group == 0 && p.State.Seq == 0 { // a genesis cannot continue from slot 0
		if share.Group == 0 {
			s.merged = p.State
		}
		if p, err = c.rebuild(s, share); err != nil {
			return err
		}
	}
	p.ranges = share.Ranges
	s.parts = append(s.parts, p)
	return nil
}

// rebuild copies the rows of a share into a new store, without what a move has left behind.
func (c *stoppedCluster) rebuild(s *State, share group.Share) (p part, err error) {
	var sources []*store
	defer func() {
		for _, x := range sources {
			x.release()
		}
	}()
	lossy := len(share.Missing) > 0
	base, err := share.Base(func(id uint64) (*group.State, *group.Env, error) {
		x := c.parts[id].store
		if lossy = lossy || slices.Contains(s.lossy, id) || id == 0 && !s.complete; !slices.Contains(sources, x) {
			sources = append(sources, x)
			if err := x.open(); err != nil {
				return nil, nil, err
			}
		}
		return x.remains.Plane().State(), x.remains.Plane().Env(), nil
	})
	if err != nil {
		return p, err
	}
	root, dir := c.parts[0].store, filepath.Join(c.work, "group-"+strconv.FormatUint(share.Group, 10))
	x := &store{origin: dir, dir: dir, genesis: s.genesis, check: root.check, founded: s.directory.Protocol(),
		group: &directory.Group{ID: share.Group, Origin: directory.Origin{Members: s.directory.Group(share.Group).Seats.Members}}}
	defer func() { err = errors.Join(err, x.close()) }()
	if err := cmp.Or(os.MkdirAll(dir, 0o700), x.open()); err != nil {
		return p, err
	}
	p.Group, p.store = share.Group, x
	p.State, err = (&salvage.Successor{Base: base, Lossy: lossy}).Write(x.output(s.directory, sources))
	return p, err
}
