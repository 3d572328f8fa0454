package node

import (
	"errors"
	"fmt"
	"time"

	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/transport"
	"github.com/tagma-db/tagma/wire"
)

const (
	tick      = 10 * time.Millisecond
	stallTime = 400 * time.Millisecond // a longer sync is reported as a stall
	quickSync = time.Millisecond       // a shorter sync may block the loop
	graceTime = 100 * time.Millisecond // for the last frames of a clean stop to leave
	idleTime  = time.Second            // without work, after which Options.Idle is called
)

func (n *Node) wake() {
	select {
	case n.poke <- struct{}{}:
	default:
	}
}

// after has the loop call do so many ticks later, if it still runs then.
func (n *Node) after(ticks pbft.Ticks, do func()) {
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
		if n.scheduler.ready() {
			n.wake()
		}
	}
}

// act does one thing, and returns why the node must end, if it must. What ended on the
// disk has ended also where the node was broken before, and does nothing more: nobody
// waits for it then.
func (n *Node) act(do func() error, ended *bool) error {
	n.turn.Lock()
	defer n.turn.Unlock()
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
		if !n.scheduler.ready() || !n.turn.TryLock() {
			return // whoever has the turn looks again afterwards
		}
		n.take(func() error { return n.round(nil) })
		n.turn.Unlock()
	}
	n.wake()
}

// take does one thing with host, log and rows; the caller has the turn.
func (n *Node) take(do func() error) {
	if n.over {
		return
	}
	n.broken = n.disk.guard(do)
	n.peers.sends.Flush()
	if n.broken != nil {
		n.over = true
		n.wake()
		return
	}
	wakes := n.replica.host.Wakes()
	if wakes || n.scheduler.deferred() {
		n.arm(tick)
	} else if due := n.replica.host.Due(); due != 0 {
		n.arm(max(tick, time.Until(time.UnixMilli(due))))
	}
	if n.busy && !wakes {
		n.idle.Reset(idleTime)
	} else if wakes && !n.busy {
		n.idle.Stop()
	}
	n.busy = wakes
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
	d, r := n.disk, n.replica
	if ended != nil && ended.err != nil {
		return d.failed(ended.err) // before anything more is sent
	}
	if err := r.machine.err(); err != nil {
		return err
	}
	r.host.Begin(n.now(), time.Now().UnixMilli())
	if err := d.checkSpace(); err != nil {
		return d.failed(err)
	}
	r.host.DiskFull(d.full)
	if ended != nil {
		n.synced(*ended)
	}
	r.poll()
	handled := n.scheduler.serve(n.deliver)
	r.host.End()
	if err := n.startSync(handled); err != nil {
		return err
	}
	n.scheduler.resume(n.wake)
	if err := n.versions.observe(r.host.Protocol()); err != nil {
		return d.failed(err)
	}
	if !d.flushing && (r.host.NeedsFlush() || d.flushDue(r.host.Stable() != r.truncated && !d.awaitsSave(uint64(r.host.Stable())))) {
		d.startFlush()
	}
	if err := r.host.Err(); errors.Is(err, ErrOtherVersion) {
		return fmt.Errorf("%w; %s", err, useClusterBuild)
	} else if err != nil {
		return d.failed(err)
	}
	return r.halted(n.folder)
}

func (n *Node) now() pbft.Ticks { return pbft.Ticks(time.Since(n.began) / tick) }

// deliver hands one frame to the replica, and reports whether it was worth its cost.
func (n *Node) deliver(r transport.Received) bool {
	f, err := wire.Decode(r.Frame)
	if err != nil {
		n.monitor.junk()
		return false
	}
	if n.o.Behave != nil && int(f.Author) == n.folder.id {
		return true // a replica that lies on purpose does not stop for its own lies
	}
	key := r.From.Key()
	if x := n.peers.current()[key]; x != nil {
		n.monitor.etcd.received.Add(float64(len(r.Frame)))
		if int(f.Author) == x.id {
			n.peers.hear(x, r.From)
		}
		return n.replica.host.Receive(host.Source{Replica: x.id}, f)
	}
	n.peers.askers.note(asker{key, pbft.ThreadOf(f)}, r.From)
	return n.scheduler.fromClient(key, f, n.replica.host)
}

// startSync starts a sync if one is needed and none is in progress. If the disk is fast
// and the round handled at most one frame, the loop waits for the sync itself, which
// saves a lone write two goroutine switches.
func (n *Node) startSync(handled int) error {
	for !n.disk.syncing && n.replica.host.NeedsSync() {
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
	n.replica.host.Synced(result.durable)
	if result.took > stallTime {
		n.o.Log.Warn("slow WAL sync", "took", result.took)
		n.replica.host.DiskStall()
	}
	n.monitor.synced(result.took)
}

// flushed tells the replica of a flush, and truncates the WAL if that is due.
func (n *Node) flushed(result flushResult) error {
	d, r := n.disk, n.replica
	if result.err != nil {
		return d.failed(result.err)
	}
	if err := r.flushed(d.rows, result.applied); err != nil {
		return err
	}
	if !d.truncateDue(true) {
		return n.round(nil) // the flush was for a state transfer
	}
	retained := r.host.Carry(result.applied)
	if retained == nil {
		return nil // too much was executed meanwhile; a later round flushes again
	}
	if err := d.truncate(append([][]byte{n.folder.genesisRecord()}, retained...)); err != nil {
		return err
	}
	r.host.Carried(d.wal.Durable())
	r.truncated = r.host.Stable()
	return nil
}

// fail ends the node without another vote or sync.
func (n *Node) fail(err error) {
	if !errors.Is(err, ErrRenewed) {
		n.o.Log.Error("stopped", "error", err)
	}
	close(n.closing)
	n.disk.drain()
	n.close()
	n.disk.discardStore(err)
	if errors.Is(err, ErrAmnesia) { // the next start must not trust this WAL either
		n.disk.setAside(dirLog, dirForgetful)
	}
	n.err = err
}

// cleanStop abdicates, syncs everything, lets the last frames leave and
// closes the log so that the next start has nothing to abstain from.
func (n *Node) cleanStop() error {
	d, h := n.disk, n.replica.host
	h.Begin(n.now(), time.Now().UnixMilli())
	h.Stop()
	h.End()
	close(n.closing)
	d.drain()
	durable, err := d.wal.Sync()
	if err != nil {
		return errors.Join(err, n.close())
	}
	h.Synced(durable)
	n.peers.sends.Flush()
	<-time.After(graceTime)
	_, err = d.rows.Flush()
	return errors.Join(err, d.closeWAL(err == nil), n.close())
}
