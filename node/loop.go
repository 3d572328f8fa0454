package node

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

const (
	tick        = 10 * time.Millisecond
	quickSync   = time.Millisecond       // a shorter sync may block the loop
	graceTime   = 100 * time.Millisecond // for the last frames of a clean stop to leave
	dissentTime = time.Second            // likewise for an outvoted node, which handles nothing meanwhile
	idleTime    = 2 * time.Second        // without work, after which Options.Idle is called
)

func (n *Node) wake() {
	select {
	case n.poke <- struct{}{}:
	default:
	}
}

// after has the loop call do so many ticks later, if it still runs then.
func (n *Node) after(ticks message.Ticks, do func()) {
	time.AfterFunc(time.Duration(ticks)*tick, func() {
		select {
		case n.calls <- do:
		case <-n.done:
		}
	})
}

// run does what no frame brings about: ticks, the ends of syncs and flushes,
// calls, and the end of the node.
func (n *Node) run() {
	defer close(n.done)
	defer n.idle.Stop()
	for {
		var do func() error
		var ended *bool // what was under way on the disk
		select {
		case <-n.poke:
			do = func() error { return n.round(nil) }
		case <-n.timer.C:
			do = func() error { n.alarm = time.Time{}; return n.round(nil) }
		case r := <-n.disk.synced:
			do, ended = func() error { return n.round(&r) }, &n.disk.syncing
		case r := <-n.disk.flushed:
			do, ended = func() error { return n.flushed(r) }, &n.disk.flushing
		case call := <-n.calls:
			do = func() error { call(); return nil }
		case <-n.stop:
			n.turn.Lock()
			broken := n.broken // found while this waited for the turn
			n.over = true
			n.turn.Unlock()
			if broken != nil {
				n.fail(broken)
			} else {
				n.err = n.cleanStop()
			}
			return
		}
		if broken := n.act(do, ended); broken != nil {
			n.fail(broken)
			return
		}
		if n.scheduler.Ready() {
			n.wake()
		}
	}
}

// act does one thing, and returns why the node must end, if it must. What ended on the
// disk has ended also where the node was broken before, and does nothing more: nobody
// waits for it then.
func (n *Node) act(do func() error, ended *bool) error {
	n.turn.Lock()
	defer n.unlockAndSend()
	if ended != nil {
		*ended = false
	}
	n.take(do)
	return n.broken
}

// arrived is called on the goroutine of a link that brought a frame. If nobody
// has the turn it does the round itself, which spares two changes of goroutine;
// after a few rounds the loop goes on, so that the link is read again.
func (n *Node) arrived() {
	for range 4 {
		if !n.scheduler.Ready() || !n.turn.TryLock() {
			return // whoever has the turn looks again afterwards
		}
		n.take(func() error { return n.round(nil) })
		n.unlockAndSend()
	}
	n.wake()
}

// unlockAndSend follows take. It releases the loop lock, and then writes the queued frames.
func (n *Node) unlockAndSend() {
	if n.over { // a clean stop uses the batch without the lock
		n.turn.Unlock()
		return
	}
	n.peers.sends.FlushAfter(n.turn.Unlock)
}

// take does one thing with host, log and rows; the caller has the turn.
func (n *Node) take(do func() error) {
	if n.over {
		return
	}
	began := time.Now()
	n.broken = n.disk.guard(do)
	if n.broken != nil {
		n.peers.sends.Flush()
		n.over = true
		n.wake()
		return
	}
	took := time.Since(began)
	n.load.Worked(took)
	n.core.Took(message.Ticks(took / tick))
	after, needed := n.core.Wake()
	wakes := needed && after <= 1
	if needed && after == 0 {
		n.wake()
	} else if wait, ok := n.scheduler.Deferred(); ok {
		n.arm(wait)
	} else if needed || n.peers.transient {
		n.arm(time.Duration(min(after, message.Ticks(linkIdle/tick))) * tick)
	}
	if len(n.peers.subscribers.lost) > 0 {
		n.arm(lostRetry)
	}
	if n.busy && !wakes {
		n.idle.Reset(idleTime)
	} else if wakes && !n.busy {
		n.idle.Stop()
	}
	if n.busy = wakes; wakes {
		n.cpu.start()
	}
}

// arm has the timer fire after d, or before.
func (n *Node) arm(d time.Duration) {
	if at := time.Now().Add(d); n.alarm.IsZero() || at.Before(n.alarm) {
		n.timer.Reset(d)
		n.alarm = at
	}
}

// round gives the replica the time, the result of a sync if one ended, and the frames
// that the scheduler picks. Then it starts the disk work that they caused.
func (n *Node) round(ended *syncResult) error {
	d := n.disk
	if ended != nil && ended.err != nil {
		return d.failed(ended.err) // before anything more is sent
	}
	if err := n.machine.err(); err != nil {
		return err
	}
	if err := cmp.Or(n.salvages.err, d.checkSpace()); err != nil {
		return d.failed(err)
	}
	n.roundAt = n.scheduler.BeginRound()
	n.peers.delay.beginRound()
	now, wall := n.readClocks()
	n.core.Begin(now, wall, d.full)
	if late, ok := n.cpu.result(); ok {
		n.core.Waited(message.Ticks(late / tick))
		n.load.Waited(late)
	}
	began := time.Now()
	busy := n.load.Busy(began)
	n.peers.delay.measure(began, busy, n.scheduler.Starting(), n.peers.connections)
	n.core.SetBusy(busy, n.peers.delay.ManyCallers())
	if ended != nil {
		n.synced(*ended)
	}
	n.poll()
	handled := n.scheduler.Serve()
	n.core.AdvanceWall(n.readClocks())
	n.core.End()
	if err := n.startSync(handled); err != nil {
		return err
	}
	n.peers.delay.endRound(n.scheduler.EndRound())
	if n.scheduler.Due() {
		n.wake()
	}
	for r := range n.core.Replicas {
		if err := n.versions.observe(r.Host.Protocol(), r.Host.MachineVersion()); err != nil {
			return d.failed(err)
		}
	}
	if dir := n.folder.Directory; dir.Version != n.saved.version {
		n.saved.save(&n.o, dir)
		n.accusations.follow(dir.Snapshot)
		n.convictions.follow(dir.Snapshot, n.o.Log)
		n.relink()
		if err := n.versions.follow(dir.Policy); err != nil {
			return err
		}
	}
	if !d.flushing {
		n.startFlush()
	}
	if err := n.core.Err(); errors.As(err, new(*protocol.MachineError)) {
		return err
	} else if errors.Is(err, ErrOtherVersion) {
		return fmt.Errorf("%w; %s", err, datadir.UseClusterBuild)
	} else if err != nil {
		return d.failed(err)
	}
	return n.halted(n.core.Halted())
}

// poll reports background work that has finished and peers that have reconnected.
func (n *Node) poll() {
	for _, r := range n.replicas {
		for ; r.worker.ran.Load() > 0; r.worker.ran.Add(-1) {
			n.core.Ran(r.first.Group)
		}
		r.reads.finish(n.scheduler)
		r.logRepair()
		r.logCopy(n.roundAt)
		r.logDivergence()
	}
	for ; len(n.queued) > 0; n.queued = n.queued[1:] {
		n.queued[0]()
	}
	n.peers.poll(n.core.LinkUp)
	n.peers.inbox.Arriving(func(key transport.Key, took time.Duration) { n.core.Arriving(key, message.Ticks(took/tick)) })
}

// startFlush flushes the stores that a state transfer waits for, or all before a truncation.
func (n *Node) startFlush() {
	var stores []*store
	for _, r := range n.replicas {
		if n.core.NeedsFlush(r.first.Group) {
			stores = append(stores, r.store)
		}
	}
	if n.disk.flushDue(n.walShrinks()) || stores != nil && n.disk.truncateDue(true) {
		n.disk.startFlush(n.disk.stores())
	} else if stores != nil {
		n.disk.startFlush(stores)
	}
}

// deliver hands one frame to the replica, and reports whether it was worth its cost.
func (n *Node) deliver(r transport.Received, c admission.Call) bool {
	f := c.Frame
	if f == nil {
		n.monitor.junk()
		return false
	}
	key := r.From.Key()
	x := n.peers.current()[key]
	if x == nil && !n.accepts(key, f) {
		return false
	}
	if f.Cluster == control.AnyCluster {
		n.answerLineage(r.From, f)
		return false // the answer may be long, so a connection that keeps asking is slowed down
	}
	if message.Kind(f.Kind) == message.KindProbe && n.salvages.includes(f.Group) {
		answerProbe(r, *n.folder.Directory.Epoch.Config, n.folder, salvaging)
		return true
	}
	// Status shows a replica that is between views, so its probe counts as a monitor's question.
	if message.Kind(f.Kind) == message.KindProbe {
		if r := n.core.Replica(f.Group); r != nil {
			n.seekReadmission(r.Host.Report())
		}
	}
	if r := n.replica(f.Group); n.o.Behave != nil && r != nil && r.host != nil && int(f.Author) == r.seat {
		return true // a replica that lies on purpose does not stop for its own lies
	}
	if x == nil || f.Kind == control.Kind {
		n.peers.asked(r.From, f)
	}
	if x == nil {
		n.peers.asking = r.From
		defer func() { n.peers.asking = nil }()
		return n.fromClient(c)
	}
	if f.Author != wire.NoAuthor {
		n.peers.hear(x, r.From)
	}
	n.monitor.etcd.received.Add(float64(len(r.Frame)))
	return n.core.Receive(auth.PublicKey(key), f)
}

// startSync starts a sync if one is needed and none is in progress. If the disk is fast
// and the round handled at most one frame, the loop waits for the sync itself, which
// saves a lone write two goroutine switches.
func (n *Node) startSync(handled int) error {
	for !n.disk.syncing && n.core.NeedsSync() {
		if n.lastSync > quickSync || handled > 1 {
			n.disk.startSync()
			return nil
		}
		n.peers.sends.Flush() // what needs no sync does not wait for it
		result := n.disk.sync()
		if result.err != nil {
			return n.disk.failed(result.err)
		}
		n.synced(result)
	}
	return nil
}

// synced tells the replica of a successful sync.
func (n *Node) synced(result syncResult) {
	n.lastSync = result.took
	n.core.Synced(result.durable)
	n.core.Took(message.Ticks(result.took / tick))
	if result.took > stallTime+time.Duration(n.core.CPUDelay())*tick {
		n.o.Log.Warn("slow WAL sync", "took", result.took)
		if n.disk.stalls.slowSync(time.Now(), result.took) {
			for r := range n.core.Replicas {
				r.Host.DiskStall()
			}
		}
	}
	n.monitor.synced(result.took)
	n.vitals.synced(result.took)
}

// flushed tells the replicas of a flush, and truncates the WAL if that is due.
func (n *Node) flushed(result flushResult) error {
	d := n.disk
	if result.err != nil {
		return d.failed(result.err)
	}
	for i, s := range result.stores {
		if s.closed {
			continue
		}
		if err := n.machine.fetched(s.rows, result.applied[i]); err != nil {
			return err
		}
		n.core.Flushed(s.group, result.applied[i])
		n.replica(s.group).log.Info("store flushed", "applied", result.applied[i])
	}
	if n.wake(); !d.truncateDue(true) {
		return nil // the flush was for a state transfer
	}
	retained, err := n.core.Carry(d.replay)
	if err != nil && !errors.Is(err, errWALUnreadable) {
		return d.failed(err)
	} else if retained == nil {
		if d.walCorrupt.Load() { // an idle node has no later round, and a restart would lose its votes
			d.rewritePause = min(max(2*d.rewritePause, flushEvery), rereadAfter)
			n.after(message.Ticks(d.rewritePause/tick), n.wake)
		}
		return nil // too much was executed meanwhile; a later round flushes again
	}
	if err := d.truncate(append([][]byte{n.folder.GenesisRecord()}, retained...)); err != nil {
		return err
	}
	n.core.Carried(d.wal.Durable())
	for r := range n.core.Replicas {
		own := n.replica(r.Group)
		own.truncated, own.save.walSize, own.wal.bytes = r.Host.Stable(), 0, 0
	}
	return nil
}

// fail ends the node without another vote or sync.
func (n *Node) fail(err error) {
	n.folder.logStop(n.o.Log, err)
	if errors.Is(err, errOutvoted) { // its last checkpoint must leave, because that tells the others to roll back
		<-time.After(dissentTime)
	}
	close(n.closing)
	n.disk.drain()
	n.close()
	if errors.Is(err, ErrAmnesia) { // the next start must not trust this WAL either
		n.disk.setAside(n.o.Dir, dirLog, dirForgetful)
	}
	n.err = err
}

// cleanStop abdicates, syncs everything, lets the last frames leave and
// closes the log so that the next start has nothing to abstain from.
func (n *Node) cleanStop() error {
	d, h := n.disk, n.core
	now, wall := n.readClocks()
	h.Begin(now, wall, d.full)
	h.Stop()
	h.End()
	close(n.closing)
	d.drain()
	durable, err := d.wal.Sync()
	if err == nil {
		h.Synced(durable)
		n.peers.sends.Flush()
		<-time.After(graceTime)
		err = flushStores(d.stores()).err
	}
	if err == nil {
		err = d.closeWAL(h.LogComplete())
	}
	if err != nil {
		_ = n.close() // a store that has failed would repeat its error
		return d.failed(err)
	}
	return n.close()
}
