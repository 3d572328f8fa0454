package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
	"github.com/tagma-db/tagma/sim/internal/unscripted"
)

// node drives a multihost.Node for one key. A new key makes a new node.
type node struct {
	w      *world
	id     int
	key    auth.PublicKey
	offset millis // of its clock
	liar   *liar  // nil: it is correct

	improviser *improviser          // not nil: it is a liar without a script
	saboteur   *unscripted.Saboteur // not nil: all that it sends passes through that
	calmFrom   millis               // when the effects of its last fault end

	signed     []*wire.Frame // see noteSigned
	falseGroup *uint64       // in which a liar signs false roots; may be nil
	falsified  []wire.Digest // the true checkpoints that it has kept to itself

	// On its disk.
	log     wal
	stores  map[uint64]*storage.MemRows
	saved   *directory.Update                // may be old, or nil
	earlier []*directory.Update              // what saved has been, oldest first
	joined  *directory.Epoch                 // of group 0 when the key was added
	seeds   map[uint64]*storage.MemRows      // recovered states, until their groups start
	fetched map[uint64]*storage.MemRows      // by condemned group: what its builder has flushed
	built   map[wire.Digest]*storage.MemRows // by root: the seeds that it has built itself
	boots   uint64
	nextKey auth.Signer // to which it is rotating

	corrections multihost.Corrections // of its clock, as saved

	absent      absence
	held        bool // a scenario keeps it down
	gone        bool // for good
	truncations int
	logLimit    int     // new records after which it truncates
	full        bool    // its disk
	disk        int64   // bytes of keyspaces that it can hold; 0: any
	usedPercent int64   // of its disk, whatever it stores; 0: see disk
	diskClaim   string  // a lie about its room; empty: none
	peers       []*node // that it has sent to
	build
	process
}

// process is what a crash erases.
type process struct {
	core      *multihost.Node // nil: down
	started   millis
	open      []*replica
	inbox     []func()
	roundAt   millis // 0: none is scheduled
	busyUntil millis // no round begins earlier
	resumesAt millis // when the last pause of its host ends
	rounds    int
	fromLiars int // bytes received since its memory was checked
	syncing   bool
	wantSync  bool
	dying     bool // the power has failed during this round
	version   uint64
	checked   *directory.Snapshot            // of that version
	fences    map[uint64]directory.Signature // that it has signed, by group
	dialled   map[auth.PublicKey]bool
}

func (w *world) newNode(id int, s auth.Signer) *node {
	n := &node{w: w, id: id, build: w.build, key: s.Public(), offset: w.between(0, w.skew), log: wal{clean: true}, logLimit: pick(w, 50, 200), stores: map[uint64]*storage.MemRows{},
		seeds: map[uint64]*storage.MemRows{}, fetched: map[uint64]*storage.MemRows{}, built: map[wire.Digest]*storage.MemRows{}}
	if w.net.endpoints[n.key] = n; id == len(w.nodes) {
		w.nodes = append(w.nodes, nil)
	}
	w.nodes[id] = n
	return n
}

func (w *world) running() []*node {
	return slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return n.core == nil })
}

func identity(id int, key auth.PublicKey) directory.Identity {
	return directory.Identity{Node: placement.Node{Key: key, Address: fmt.Sprintf("node%d:1", id)}}
}

func (n *node) identity() directory.Identity {
	x := identity(n.id, n.key)
	x.Zone = n.w.zoneOf(n.id)
	if n.id < len(n.w.hosts) {
		x.Address = fmt.Sprintf("host%d:%d", n.w.hosts[n.id], 1+n.id)
	}
	return x
}

func (n *node) signer() auth.Signer { return idealsig.Signer{Key: n.key} }
func (n *node) wall() int64         { return startWall + n.w.now + n.offset }

// lies reports whether n is a faulty node. It is nil for a client.
func (n *node) lies() bool { return n != nil && n.liar != nil }

func (n *node) start() {
	w := n.w
	if n.core != nil || n.held || n.gone || n.refused || n.absent == stopped {
		return
	}
	w.logf("node %d starts", n.id)
	known := cmp.Or(n.joined, w.first)
	var dir *directory.Copy
	if w.shared != nil {
		dir = w.shared.Clone()
	} else {
		dir = directory.NewCopy(w.founding, known, idealsig.Verifier{})
	}
	if n.saved != nil {
		w.check(dir.Load(n.saved))
	}
	if n.boots > 0 {
		n.trouble()
	}
	n.boots++
	n.process = process{started: w.now - w.now%tick, dialled: map[auth.PublicKey]bool{}, fences: map[uint64]directory.Signature{}}
	core, err := multihost.Open(
		multihost.Options{Driver: n, Log: &n.log, Signer: n.signer(), Verifier: idealsig.Verifier{}, Protocol: w.version, Founding: w.founding, Directory: dir, Plan: w.plan,
			Require: n.require, Vitals: n.vitals, Room: n.room, LogBytes: w.logBytes(), Fenced: n.export, Recoverer: n.newRecoverer(),
			Corrections: n.corrections, SaveCorrections: n.correctionSaver()},
		multihost.Recovery{Member: slices.Contains(known.Config.Members, n.key), Stored: slices.Sorted(maps.Keys(n.stores)),
			Recovery: host.Recovery{Records: n.log.replay, Clean: n.log.clean, Boot: n.boots, Next: n.log.end() + 1, Epochs: known.Chain}})
	if n.refuses(err) {
		n.powerOff()
		return
	}
	w.check(err)
	n.core, n.log.clean = core, false
	n.round()
}

// crash cuts the power.
func (n *node) crash() {
	if n.core != nil {
		n.powerOff()
	}
}

func (n *node) powerOff() {
	n.w.logf("node %d goes down", n.id)
	for _, r := range slices.Clone(n.open) {
		r.Close(func() {})
	}
	n.log.crash(n.w.random)
	n.process = process{}
	for _, peer := range n.peers {
		n.w.net.reconnect(n, peer)
	}
}

// stop shuts the node down cleanly.
func (n *node) stop() {
	if n.core == nil {
		return
	}
	n.begin()
	n.core.Stop()
	n.log.durable = n.log.end()
	n.core.Synced(n.log.durable)
	n.core.End()
	n.log.durable, n.log.clean = n.log.end(), true
	for _, r := range n.open {
		r.flush()
	}
	n.crash()
}

func (n *node) admits(key auth.PublicKey) bool {
	return n.core != nil && (n.dialled[key] || n.w.net.node(key) == nil || n.core.Directory().NodeOf(key) != nil)
}

func (n *node) receive(from auth.PublicKey, f *wire.Frame) bool {
	if !n.admits(from) {
		return false
	}
	if n.improviser.intercept(from, f) || n.liar.ignores(f) || n.saboteur != nil && n.saboteur.Receive(f) {
		return true
	}
	if n.w.net.node(from).lies() {
		n.fromLiars += len(f.Raw())
	}
	n.post(func() {
		n.core.Receive(from, f)
		n.w.scarcity.work(n, f)
	})
	return true
}

// post runs something in the next round.
func (n *node) post(do func()) {
	if n.core != nil {
		n.inbox = append(n.inbox, do)
		n.schedule(2)
	}
}

// later is post after a delay, unless the process has ended by then.
func (n *node) later(delay millis, do func()) {
	boot := n.boots
	n.w.after(delay, func() {
		if n.boots == boot {
			n.post(do)
		}
	})
}

func (n *node) schedule(delay millis) {
	delay = max(delay, n.busyUntil-n.w.now, n.resumesAt-n.w.now)
	if at := n.w.now + max(delay, 1); n.roundAt == 0 || at < n.roundAt {
		n.roundAt = at
		n.w.after(delay, func() {
			if n.roundAt == at {
				n.round()
			}
		})
	}
}

func (n *node) begin() {
	n.core.Begin(message.Ticks((max(n.w.now, n.resumesAt)-n.started)/tick+1), n.wall(), n.full)
	n.core.SetBusy(n.w.seed >= scriptedSeeds && (n.w.seed+uint64(n.id))%2 == 0, n.w.seed >= scriptedSeeds && n.w.seed%3 == 0)
	n.w.variation.chooseTimes(n)
}

func (n *node) round() {
	n.begin()
	for i := 0; i < len(n.inbox) && !n.dying; i++ {
		n.inbox[i]()
	}
	n.inbox, n.roundAt = n.inbox[:0], 0
	if n.core.End(); n.dying || n.refuses(n.core.Err()) {
		n.crash()
		return
	}
	n.w.check(n.core.Err())
	if why := n.core.Halted(); why != message.ReasonNone {
		n.halt(why)
		return
	}
	for r := range n.core.Replicas {
		if n.liar == nil && r.Host.Plane().Divergence().Seq != 0 {
			n.w.fail("halt: correct node %d has stopped serving group %d, because states differ", n.id, r.Group)
		}
	}
	n.noteClockSteps()
	n.w.memory.afterRound(n)
	n.w.truth.watching.checkLimits(n)
	n.w.scarcity.preempt(n)
	n.persist()
	if ticks, needed := n.core.Wake(); needed {
		n.schedule(millis(ticks)*tick - n.w.now%tick)
	}
}

// persist starts the disk work that a round has asked for.
func (n *node) persist() {
	w := n.w
	if n.wantSync = n.core.NeedsSync() || n.wantSync; n.wantSync && !n.syncing {
		n.wantSync, n.syncing = false, true
		position := n.log.end()
		n.later(n.diskDelay(), func() {
			n.log.durable, n.syncing = max(n.log.durable, position), false
			n.core.Synced(position)
			if len(n.log.records) > n.log.carried+n.logLimit {
				n.truncate()
			}
		})
	}
	for _, r := range n.open {
		if r.cfg != nil && r.Applied() < uint64(r.cfg.At(0).Base.Seq) {
			n.trouble() // it votes in a recovered group, but takes no request until it has fetched the state
		}
		if n.core.NeedsFlush(r.id) {
			r.later(n.diskDelay(), r.flush)
		}
	}
	if dir := n.core.Directory(); dir.Version != n.version {
		w.truth.checkCopy(n, dir)
		if n.version = dir.Version; w.shared == nil && w.oneIn(2) {
			n.earlier, n.saved = append(n.earlier, n.saved), dir.Export()
		}
	}
}

// truncate replaces the log by what its groups still need. It runs in a round.
func (n *node) truncate() {
	if n.dying {
		return
	}
	for _, r := range n.open {
		if !n.w.faults.active || !n.w.oneIn(4) {
			r.flush()
		}
	}
	records, err := n.core.Carry(n.log.replay)
	if n.w.check(err); records != nil {
		n.truncations++
		n.log.replace(records)
		n.core.Carried(n.log.durable)
		n.w.reach("log truncated", n, 0)
	}
}

// halt ends a key's life. After a rotation, the next key takes over the stores.
func (n *node) halt(why message.Reason) {
	w := n.w
	w.require(why == message.ReasonReplaced || n.liar != nil, "halt: correct node %d stopped: %s", n.id, why)
	saved := n.core.Directory().Export()
	n.gone = true
	if n.crash(); n.nextKey != nil && w.truth.dir.Nodes[n.id].Key != n.key {
		w.Coverage["keys rotated"]++
		next := w.newNode(n.id, n.nextKey)
		next.stores, next.saved = n.stores, saved
		w.after(w.between(1, 100), next.start)
	}
}

// Send implements multihost.Driver.
func (n *node) Send(to placement.Node, f *wire.Frame) {
	if !n.dialled[to.Key] {
		n.dialled[to.Key] = true
		peer := n.w.net.node(to.Key)
		if n.w.net.reconnect(n, peer); !slices.Contains(n.peers, peer) {
			n.peers = append(n.peers, peer)
		}
	}
	n.Reply(to.Key, f)
}

// Reply implements multihost.Driver.
func (n *node) Reply(to auth.PublicKey, f *wire.Frame) {
	switch {
	case n.dying, n.w.truth.ranges.send(n, to, f), n.w.truth.stale.send(n, to, f):
		return
	case n.improviser != nil && f.Kind == subscription.Kind:
		n.improviser.sendUpdate(to, f)
		return
	case n.improviser != nil:
		f = n.improviser.distort(f)
	case n.saboteur != nil:
	case n.liar != nil:
		f = n.liar.distort(f)
	case !carries(f, &control.Hello{}):
		n.w.net.lastSent, n.w.net.lastKind = n.w.now, f.Kind
		n.w.truth.votes.check(n, f)
		n.noteSigned(f)
		n.w.truth.noteTraffic(f)
		n.w.tenant.sent(to, f)
		if r := n.replica(f.Group); r != nil && message.IsTentative(f) {
			n.w.check(r.rehearsal.answered(r.cfg, f))
		}
	}
	if f != nil {
		n.w.net.send(n.key, to, f)
	}
}

// Open implements multihost.Driver.
func (n *node) Open(first *message.Config) (multihost.Resources, error) {
	id := first.Group
	if n.replica(id) != nil {
		return nil, fmt.Errorf("node %d opened the store of group %d twice", n.id, id)
	}
	if n.stores[id] == nil {
		n.stores[id] = cmp.Or(n.seeds[id], n.built[first.Base.Root], storage.NewMemRows())
		delete(n.built, first.Base.Root)
		delete(n.seeds, id)
	}
	n.open = append(n.open, &replica{MemRows: n.stores[id], n: n, id: id, lag: n.w.variation.backgroundLag()})
	return n.replica(id), nil
}

// Remove implements multihost.Driver.
func (n *node) Remove(id uint64) error {
	if n.replica(id) != nil {
		return fmt.Errorf("node %d removed the open store of group %d", n.id, id)
	}
	if !n.dying {
		delete(n.stores, id)
		n.w.truth.forget(n, id)
		n.w.reach("store removed", n, id)
	}
	return nil
}

func (n *node) replica(id uint64) *replica {
	if at := slices.IndexFunc(n.open, func(r *replica) bool { return r.id == id }); at >= 0 {
		return n.open[at]
	}
	return nil
}
