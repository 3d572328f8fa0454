package multihost

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/attribution"
)

// Node is the pure part of a node. It is not safe for concurrent use.
type Node struct {
	env
	boot uint64
	err  error

	synced   uint64 // position up to which the log is durable
	needSync bool

	replicas []*Replica        // the joined groups, ascending
	joiners  []*joiner         // the groups that it is about to join
	floors   map[uint64]uint64 // History.Floor of every group that it has left
	unused   map[uint64]uint64 // stores without a host: the log position after which each may go

	follower    follower
	rebuilder   rebuilder
	upgrader    upgrader
	disks       disks
	forwarder   forwarder
	linkWait    linkWait
	readmission readmission
	accuser     accuser

	recentProbes recentProbes
	timekeeper   timekeeper

	// Only a member of group 0 uses these.
	founder   founder
	prober    prober
	registrar registrar
	quotas    quotaJudge
	planning  planning
	examiner  examiner

	// All replicas share these.
	copies     flow.Copies
	claims     claims
	roundTrips roundTrips
	noticePace noticePace
	sources    attribution.Counter
}

func newNode(o Options, rec Recovery) *Node {
	n := &Node{env: env{o: o, key: o.Signer.Public(), dir: o.Directory, cluster: o.Directory.Epoch.Config}, boot: rec.Boot, synced: rec.Next - 1,
		floors: map[uint64]uint64{}, unused: map[uint64]uint64{}, claims: claims{}, roundTrips: roundTrips{}}
	n.forwarder, n.o.Driver = forwarder{Driver: o.Driver, node: n}, &n.forwarder
	n.out = messenger{driver: n.o.Driver, signer: o.Signer, key: n.key, cluster: n.cluster, boot: n.boot, clock: &n.clock, loopback: n.loopback}
	n.copies.Meter = o.Meter
	n.follower = follower{env: &n.env}
	n.rebuilder = rebuilder{env: &n.env}
	n.upgrader = upgrader{env: &n.env}
	n.timekeeper = timekeeper{env: &n.env, saved: o.Corrections}
	n.disks = disks{env: &n.env}
	n.prober = prober{env: &n.env}
	n.registrar = registrar{env: &n.env}
	n.accuser = accuser{env: &n.env}
	n.examiner = examiner{env: &n.env, sponsored: map[auth.PublicKey]*verifiedProof{}, paused: map[int]message.Ticks{}}
	return n
}

// Open restores every group that the log says the node has joined.
func Open(o Options, rec Recovery) (*Node, error) {
	n := newNode(o, rec)
	for _, id := range rec.Stored {
		n.unused[id] = 0
	}
	log, err := ReadLog(rec.Records)
	if err != nil {
		return nil, err
	}
	startup := afterCrash
	if rec.Clean {
		startup = afterCleanStop
	}
	first := log[0]
	implicit := first.Joined == nil && first.Floor == 0 && rec.Member
	if implicit {
		first.Joined = &Joined{Origin: n.dir.Groups[0].Origin, Closings: directory.Closings{List: rec.Epochs}}
		log[0] = first
	}
	for _, id := range slices.Sorted(maps.Keys(log)) {
		h := log[id]
		if h.Floor > 0 {
			n.floors[id] = h.Floor
		}
		if h.Joined != nil {
			if r := n.addReplica(id, h); !r.fenced() {
				r.startup = startup
				err = n.start(r)
			}
		} else if len(h.Records) > 0 {
			err = host.ErrNotMember
		}
		if err != nil {
			n.Close()
			return nil, err
		}
	}
	if implicit {
		n.appendOwn(first.Joined.record(0))
	}
	return n, nil
}

// Directory returns the node's copy, which only the Node may change.
func (n *Node) Directory() *directory.Copy { return n.dir }

// Learn verifies and adopts a directory that the driver has fetched, inside a round.
func (n *Node) Learn(u *directory.Update) error {
	n.clock.soon()
	return n.dir.Apply(u)
}

// Replicas yields the groups that have a host, ascending.
func (n *Node) Replicas(yield func(*Replica) bool) {
	for _, r := range n.replicas {
		if r.Host != nil && !yield(r) {
			return
		}
	}
}

// Replica returns the replica of a group if it has a host, or nil.
func (n *Node) Replica(group uint64) *Replica {
	for r := range n.Replicas {
		if r.Group == group {
			return r
		}
	}
	return nil
}

// Begin opens a round. wall is the host's clock at the tick now, and full says that the disk is.
func (n *Node) Begin(now message.Ticks, wall int64, full bool) {
	if full != n.full {
		n.clock.soon()
	}
	n.clock.now, n.full = now, full
	n.readClocks(now, wall)
	n.copies.Advance(uint64(now), n.dir.Policy.CopyRate)
	for r := range n.Replicas {
		r.Host.Begin(now, r.Now())
		r.Host.DiskFull(full)
	}
}

// AdvanceWall gives the time after a round's last frame, which the batches of End then carry. The time of
// Begin could date a request before it was sent, and its lease would expire early.
func (n *Node) AdvanceWall(now message.Ticks, wall int64) {
	if wall == n.timekeeper.host {
		return
	}
	n.readClocks(now, wall)
	for r := range n.Replicas {
		r.Host.Plane().SetWall(r.Now())
	}
}

// End closes a round.
func (n *Node) End() {
	n.keepTime()
	if n.controlDue() {
		n.runControl()
	}
	for r := range n.Replicas {
		r.notices.send()
	}
	for r := range n.Replicas { // some of those notices went to this node's other groups
		r.notices.submit()
	}
	for r := range n.Replicas {
		r.Host.End()
		if ordered, reads := r.Host.Operations(); ordered+reads != r.served {
			r.served = ordered + reads
			n.copies.ClientServed()
			r.meter.wake(&n.clock)
		}
	}
}

func (n *Node) controlDue() bool {
	due := n.clock.now >= n.clock.alarm
	for r := range n.Replicas {
		due = due || r.seen != r.Host.Plane().Changes() || r.leads != r.Host.Plane().Leads() || r.demands != r.Host.Plane().WantsCheckpoints() || r.followsLiar() ||
			r.rollsBack != r.Host.Plane().OwesRollback()
	}
	return due && !n.stopped
}

// runControl derives the node's duties from its directory and its groups' states.
func (n *Node) runControl() {
	n.clock.alarm = never
	for r := range n.Replicas {
		r.seen, r.leads = r.Host.Plane().Changes(), r.Host.Plane().Leads()
		r.demands, r.rollsBack = r.Host.Plane().WantsCheckpoints(), r.Host.Plane().OwesRollback()
		n.accuser.take(r)
		n.deposeLiar(r)
	}
	n.askForReadmission()
	if n.Err() != nil {
		return
	}
	if r := n.Replica(0); r != nil {
		n.follower.copyFromHost(r.Host.Plane())
	}
	n.follower.step(n.pollInterval())
	n.upgrader.declareSupport()
	n.examiner.prune(n.Replica(0))
	n.accuser.step()
	n.fenceCondemned()
	n.rebuilder.rebuildGroups()
	n.placeReplicas()
	n.pollLinks()
	for r := range n.Replicas {
		if s := r.Host.Plane().State(); s != nil && !r.Host.Plane().Retired() {
			n.fitViewTimeout(r)
			n.preferZone(r, s.Policy.Settings.PreferredZone)
			n.foundDirectory(r, s)
			n.report(r, s)
			n.measure(r, s)
			n.deliverReport(r, s)
			n.witness(r, s)
			r.notices.rescan() // a restart, a transfer or a move may have brought open transactions
		}
	}
	if !slices.ContainsFunc(n.replicas, (*Replica).recovering) { // its data would not count, and the disk would seem smaller
		n.disks.declareDisk(n.storedBytes())
	}
	n.claims.prune(n.dir.Snapshot, n.Replica(0) != nil)
}

// pollInterval says how often to ask for a newer directory in case a hint was lost; 0 if none is expected.
func (n *Node) pollInterval() message.Ticks {
	self := n.dir.NodeOf(n.key)
	expected := self == nil || len(n.joiners) > 0 || self.State == directory.Leaving // nobody tells a removed node
	for r := range n.Replicas {
		g, s := n.dir.Group(r.Group), r.Host.Plane().State()
		expected = expected || g == nil || r.Host.Plane().Retired() || g.Busy() || g.Resizing() ||
			s != nil && (s.Status.Number > g.Status.Number || s.Summary.Directory.Version > n.dir.Version)
	}
	switch {
	case expected:
		return second
	case len(n.replicas) == 0, slices.ContainsFunc(n.replicas, (*Replica).fenced):
		return 10 * second
	}
	return 0
}

// Wake returns after how many ticks the next round is needed, if it is; 0 means at once.
func (n *Node) Wake() (after message.Ticks, needed bool) {
	if n.controlDue() {
		return 0, true
	}
	if after = never; n.clock.alarm != never && !n.stopped {
		after = n.clock.alarm - n.clock.now
	}
	for r := range n.Replicas {
		if at := r.notices.due(); at != never {
			after = min(after, at-min(at, n.clock.now))
		}
		if at, ok := r.time.Due(); ok && n.pollsClocks(r) {
			after = min(after, message.Ticks(max(1, at/tickMillis-int64(n.clock.now))))
		}
		if r.Host.Wakes() {
			if after = min(after, r.Host.BeginDue()); after <= 1 {
				return 1, true
			}
		}
		if due := r.Host.Due(); due != 0 {
			after = min(after, message.Ticks(r.time.Until(due)/tickMillis+1))
		}
	}
	return after, after != never
}

// LinkUp says that a link to another node was made or has drained.
func (n *Node) LinkUp(key auth.PublicKey) {
	if n.roundTrips.restart(key) {
		n.clock.soon()
	}
	for r := range n.Replicas {
		if seat := slices.Index(r.Config.Members, key); seat >= 0 && key != n.key {
			r.Host.LinkUp(seat)
		}
	}
	if n.dir.Version > 0 {
		n.out.reply(key, control.Packet{Body: &control.Hello{Version: n.dir.Version}})
	}
}

// storeUser is a host or a learner.
type storeUser interface {
	Ran()
	NeedsFlush() bool
	Flushed(seq uint64)
}

// user returns who has a group's Resources open.
func (n *Node) user(group uint64) storeUser {
	if r := n.Replica(group); r != nil {
		return r.Host
	}
	return n.joiner(group).learner
}

// Ran says that the oldest background job of a group with open Resources has run.
func (n *Node) Ran(group uint64) { n.user(group).Ran() }

// NeedsFlush reports whether an open store must become durable soon, and forgets it.
func (n *Node) NeedsFlush(group uint64) bool { return n.user(group).NeedsFlush() }

// Flushed says that an open store is durable up to the step of a slot.
func (n *Node) Flushed(group, seq uint64) {
	if r := n.Replica(group); r != nil {
		r.flushed = seq
	}
	n.user(group).Flushed(seq)
}

// Stop begins a clean stop, inside a round. A sync and its Synced must follow.
func (n *Node) Stop() {
	n.stopped = true
	for r := range n.Replicas {
		r.Host.Stop()
	}
}

// Err returns the first failure of a store; the driver ends the process.
func (n *Node) Err() error {
	err := n.err
	for r := range n.Replicas {
		err = cmp.Or(err, r.Host.Err())
	}
	for _, j := range n.joiners {
		if j.learner != nil {
			err = cmp.Or(err, j.learner.Err())
		}
	}
	return err
}

// Halted returns why the whole node must stop, or ReasonNone. ReasonReplaced means
// that its key is retired and that no group needs the key any more, or that it was declared destroyed.
func (n *Node) Halted() message.Reason {
	retired := n.dir.Key(n.key).Retired
	if retired && n.dir.NodeOf(n.key).Destroyed() {
		return message.ReasonReplaced
	}
	replaced := retired && !n.takingSeat() && !n.owesExport()
	for r := range n.Replicas {
		switch why := r.Host.Halted(); why {
		case message.ReasonReplaced:
		case message.ReasonNone:
			replaced = replaced && n.dismissed(r)
		default:
			return why
		}
	}
	if replaced {
		return message.ReasonReplaced
	}
	return message.ReasonNone
}

// Close closes the Resources of all groups.
func (n *Node) Close() {
	for r := range n.Replicas {
		r.resources.Close(r.Host.Close)
	}
	for _, j := range n.joiners {
		j.closeLearner()
	}
	n.replicas, n.joiners = nil, nil
}
