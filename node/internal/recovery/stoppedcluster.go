package recovery

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// stoppedCluster is the part of Survivors that recovers the groups other than group 0, and
// divides the hash space among all of them. It keeps the stores of few groups open at a time.
type stoppedCluster struct {
	machine machine.Machine
	work    string
	steps   stepReporter
	nodes   []stoppedMember
	newest  *directory.Copy // of those that the nodes have saved
	last    *message.Config // the last epoch of group 0 that a node or the operator knows; rootRow sets it

	records []*directory.Snapshot // that may know of convictions: newest, the operator's, and the recovered one

	acceptDamage bool     // see NewCluster
	rehearsal    bool     // the directories are copies from a cluster that keeps running
	unusable     []string // why it has not helped some groups

	diverged bool              // the operator says that states differ, so a replica need not repeat the roots that only it has signed
	chosen   []int             // see NewCluster.StateOf
	choices  []workcopy.Choice // that were applied

	parts    map[uint64]workcopy.Part // by group: its merged state, in a closed store
	states   []*group.State           // of those
	exposure exposure
}

// stoppedMember is one surviving node.
type stoppedMember struct {
	root   *replica // of group 0, which it need not be a member of
	logs   map[uint64]multihost.History
	epochs []*message.Closing // of group 0, which every node saves with its directory
}

// read copies the nodes' directories, and returns their replicas of group 0. The caller releases c.
func (c *stoppedCluster) read(ctx context.Context, dirs []string) (roots []*replica, _ error) {
	ifRunning := "stop all nodes first"
	if c.rehearsal {
		ifRunning = "give copies of the directories, taken with one node stopped at a time"
	}
	for i, dir := range dirs {
		if _, err := files.ReadFormat(dir); errors.Is(err, fs.ErrNotExist) { // Open would suggest a new, empty cluster
			return nil, advice.Refuse("check the path, and give --from only the directories of surviving nodes", "%s is not a node directory: it has no %s file", dir, files.FormatFile)
		}
		d, err := datadir.Open(dir)
		if d == nil { // ErrNewcomer comes with the directory: a member may have lost its file of epochs
			return nil, err
		}
		if err := checkFellows(d, roots); err != nil {
			return nil, err
		}
		c.steps.report("copying %s (%d of %d)", dir, i+1, len(dirs))
		r, err := copyNode(c.machine, d, filepath.Join(c.work, strconv.Itoa(i)), ifRunning)
		if err != nil {
			return nil, err
		}
		r.unrepeatable = c.diverged
		logs, err := r.readWAL(d)
		if err == nil {
			err = c.add(d, r, logs)
		}
		if err != nil {
			return nil, r.unusable(err, leaveOut)
		}
		if err := interrupted(ctx); err != nil {
			return nil, err
		}
		roots = append(roots, r)
	}
	return roots, nil
}

// release closes the stores of group 0.
func (c *stoppedCluster) release() {
	for _, n := range c.nodes {
		n.root.store.Release()
	}
}

// add prepares a node's replica of group 0, and remembers its other logs.
func (c *stoppedCluster) add(d *datadir.Dir, root *replica, logs map[uint64]multihost.History) error {
	// The certificate's epoch counts before the version, because retired keys can certify any version.
	if c.newest == nil || cmp.Or(cmp.Compare(d.Directory.Certificate.Epoch, c.newest.Certificate.Epoch), cmp.Compare(d.Directory.Version, c.newest.Version)) > 0 {
		c.newest = d.Directory
	}
	c.nodes = append(c.nodes, stoppedMember{root, logs, d.Epochs})
	if log := logs[0]; len(d.Directory.LiveGroups()) > 1 && log.Joined == nil && len(log.Records) == 0 && !root.report.Damaged {
		if err := root.store.Discard(); err != nil { // a learner's, or one that is about to be deleted
			return err
		}
	} else {
		root.closings = d.Epochs
	}
	root.records = logs[0].Records
	return nil
}

// rootRow returns a row with the last members of group 0 that any node knows, whether it is a member or not. The
// saved directories cannot supply that row, because they are only as true as this group's chain. So the chains
// of all nodes must agree, and so must the one in the operator's directory, unless operator is "". The replicas
// of group 0 must have been replayed.
func (c *stoppedCluster) rootRow(operator string) (*directory.Group, error) {
	var claims []salvage.Log
	var dirs []string
	for _, n := range c.nodes {
		claims = append(claims, salvage.Log{Closings: n.epochs}, salvage.Log{Closings: n.root.closings})
		dirs = append(dirs, n.root.report.Dir, n.root.report.Dir)
	}
	store := c.nodes[0].root.store
	c.records = []*directory.Snapshot{c.newest.Snapshot}
	if operator != "" {
		if g, record, err := files.ReadKnown(operator); err == nil && g.ID() == store.Genesis.ID() {
			c.records = append(c.records, record.Snapshot)
		}
		known, _ := files.ReadEpochs(operator, store.Genesis) // a dry run needs no access to that directory
		claims, dirs = append(claims, salvage.Log{Closings: known}), append(dirs, operator)
	}
	chains := salvage.Read(store.FirstEpoch(), nil, claims, auth.Ed25519{})
	c.last = chains.Last().Config
	return &directory.Group{Seats: directory.Seats{Members: chains.Newest()}}, refuseFork(chains, 0, dirs)
}

// distrust applies the newest of the records, because an older one may have a conviction that has ended.
func (c *stoppedCluster) distrust(replicas []*replica, group uint64) (marked bool) {
	return distrust(replicas, group, slices.MaxFunc(c.records, func(a, b *directory.Snapshot) int { return cmp.Compare(a.Version, b.Version) }))
}

// newestDirectory returns the directory in group 0's state, or a saved one if that state has lost slots. forgeable
// reports that retired keys could have certified the saved one.
func (c *stoppedCluster) newestDirectory(s *workcopy.State) (_ *directory.Snapshot, forgeable bool) {
	signers := c.newest.Certificate.Epoch
	superseded := signers < c.last.Epoch && c.last.At(signers+1).Base.Seq <= s.Parts[0].State.Seq // the state includes all of that epoch
	if superseded || c.newest.Version <= s.Directory.Version {
		return s.Directory, false
	}
	return c.newest.Snapshot, c.forgeableDirectory()
}

// forgeableDirectory reports whether retired keys could have certified the newest saved directory.
func (c *stoppedCluster) forgeableDirectory() bool {
	_, err := c.newest.Certificate.Stamp(c.last, auth.Ed25519{})
	return err != nil
}

// complete adds the other groups to a state that has only group 0, whose store is open.
func (c *stoppedCluster) complete(ctx context.Context, s *workcopy.State) error {
	root := s.Parts[0]
	if err := s.ReadDirectory(root.Store.Remains); err != nil {
		return err
	}
	s.NoteRestores(root.Store.Remains)
	c.records = append(c.records, s.Directory)
	for _, n := range c.nodes { // group 0 may have ordered a conviction that no node has saved yet
		if c.distrust([]*replica{n.root}, 0) {
			s.Complete = s.Complete && (&workcopy.Salvaged{Members: s.Members, Survivors: s.Survivors, State: root.State, Over: s.Over}).Complete()
		}
	}
	known, forgeable := c.newestDirectory(s)
	if len(s.Directory.LiveGroups()) == 1 && len(known.LiveGroups()) == 1 {
		s.Parts[0].Ranges = directory.Everything()
		return nil
	}
	if root.State.Seq == 0 && !s.Complete {
		return c.noState(s.LostItems)
	}
	if forgeable { // the directory is a part of group 0's state
		s.Unproven = []uint64{0}
	}
	c.parts, c.states = map[uint64]workcopy.Part{0: root}, []*group.State{root.Store.Remains.Plane().State()}
	c.exposure.add(known.Group(0), salvage.Recovered{Remains: root.Store.Remains, Complete: s.Complete}, !s.Complete)
	c.release()
	for i, g := range known.LiveGroups()[1:] {
		c.steps.report("replaying the logs of group %d (%d of %d)", g.ID, i+2, len(known.LiveGroups()))
		if err := cmp.Or(c.mergeGroup(s, g), interrupted(ctx)); err != nil {
			return err
		}
	}
	s.Parts = nil
	for _, share := range group.Divide(s.Directory, c.states) {
		if err := cmp.Or(c.take(s, share), interrupted(ctx)); err != nil {
			return err
		}
	}
	slices.Sort(s.Lossy)
	s.Lossy = slices.Compact(s.Lossy)
	s.Complete = s.Complete && len(s.Lossy)+len(s.Empty) == 0
	c.exposure.report(s)
	return nil
}

// mergeGroup finds the newest state of one group, if it has one, and notes what may be lost.
func (c *stoppedCluster) mergeGroup(s *workcopy.State, g *directory.Group) error {
	var replicas []*replica
	for _, n := range c.nodes {
		r, err := c.replica(n, g)
		if r != nil {
			defer r.store.Release()
			replicas = append(replicas, r)
		}
		if err != nil {
			return err
		}
	}
	if err := replayAll(replicas); err != nil {
		return err
	}
	c.distrust(replicas, g.ID)
	merged, own, err := mergeAny(g, replicas, c.merge)
	if err != nil {
		return err
	}
	s.LostItems, s.OnlyDamaged = append(s.LostItems, losses(replicas, merged)...), s.OnlyDamaged || onlyDamaged(replicas)
	if own.Usable() {
		p := merged.Parts[0]
		state := p.Store.Remains.Plane().State()
		c.parts[g.ID], c.states = p, append(c.states, state)
		s.NoteVersions(p.Store.Remains)
		s.NoteRestores(p.Store.Remains)
		s.Unproven = append(s.Unproven, merged.Unproven...)
		s.LostData = append(s.LostData, merged.LostData...)
	}
	c.exposure.add(g, own, own.Lossy(g))
	if own.Lossy(g) {
		s.Lossy = append(s.Lossy, g.ID)
	}
	return nil
}

// replica returns a node's replica of a group, or nil if it has nothing to tell. A member
// that has not joined tells that it has not voted.
func (c *stoppedCluster) replica(n stoppedMember, g *directory.Group) (_ *replica, err error) {
	node, log := n.root.store, n.logs[g.ID]
	joined := log.Joined != nil && (len(log.Records) > 0 || slices.Contains(g.Origin.Members.Keys(), n.root.key))
	if !joined && g.Seats.Of(n.root.key) < 0 {
		return nil, nil
	}
	x := &workcopy.Store{Origin: datadir.GroupDir(node.Origin, g.ID), Dir: datadir.GroupDir(node.Dir, g.ID), Genesis: node.Genesis, Group: g}
	if x.Check, err = datadir.NewMachineCheck(node.Origin, c.machine); err != nil {
		return nil, err
	}
	report := &workcopy.Survivor{Dir: x.Origin, Node: n.root.report.Node, Damaged: n.root.report.Damaged, EmptyLog: n.root.report.EmptyLog}
	r := &replica{store: x, key: n.root.key, records: log.Records, unrepeatable: c.diverged, report: report}
	if joined {
		r.closings = log.Joined.Closings.List
	} else if err := x.Discard(); err != nil { // a learner's, or an earlier key's
		return nil, err
	}
	return r, nil
}

// take adds the part of one share. Its store is the group's own if that fits, and otherwise a new one.
func (c *stoppedCluster) take(s *workcopy.State, share group.Share) (err error) {
	if len(share.Missing) > 0 {
		c.exposure.lossy = c.exposure.lossy.Union(share.Missing)
		if s.Empty = append(s.Empty, share.Group); share.Group != 0 {
			s.Lossy = append(s.Lossy, share.Group)
		}
	}
	if share.Group != 0 && len(share.Ranges) == 0 {
		return nil
	}
	p := c.parts[share.Group]
	if !share.AsIs || share.Group == 0 && p.State.Seq == 0 { // a genesis cannot continue from slot 0
		if share.Group == 0 {
			s.Merged = p.State
		}
		if p, err = c.rebuild(s, share); err != nil {
			return err
		}
	}
	p.Ranges = share.Ranges
	s.Parts = append(s.Parts, p)
	return nil
}

// rebuild copies the rows of a share into a new store, without what a move has left behind.
func (c *stoppedCluster) rebuild(s *workcopy.State, share group.Share) (p workcopy.Part, err error) {
	var sources []*workcopy.Store
	defer func() {
		for _, x := range sources {
			x.Release()
		}
	}()
	lossy := len(share.Missing) > 0
	base, err := share.Base(func(id uint64) (*group.State, *group.Env, error) {
		x := c.parts[id].Store
		if lossy = lossy || slices.Contains(s.Lossy, id) || id == 0 && !s.Complete; !slices.Contains(sources, x) {
			sources = append(sources, x)
			if err := x.Open(); err != nil {
				return nil, nil, err
			}
		}
		return x.Remains.Plane().State(), x.Remains.Plane().Env(), nil
	})
	if err != nil {
		return p, err
	}
	root, dir := c.parts[0].Store, filepath.Join(c.work, "group-"+strconv.FormatUint(share.Group, 10))
	x := &workcopy.Store{Origin: dir, Dir: dir, Genesis: s.Genesis, Check: root.Check, Founded: s.Directory.Protocol(),
		Group: &directory.Group{ID: share.Group, Origin: directory.Origin{Members: s.Directory.Group(share.Group).Seats.Members}}}
	defer func() { err = errors.Join(err, x.Close()) }()
	if err := cmp.Or(asowner.MkdirAll(dir, 0o700), x.Open()); err != nil {
		return p, err
	}
	p.Group, p.Store = share.Group, x
	p.State, err = (&salvage.Successor{Base: base, Lossy: lossy}).Write(x.Output(s.Directory, sources))
	return p, err
}
