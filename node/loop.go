package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/storage"
	"github.com/tagma-db/tagma/transport"
	"github.com/tagma-db/tagma/wire"
)

// syncer waits for the disk so that the loop does not.
func (n *Node) syncer() {
	for range n.syncAsk {
		began := time.Now()
		durable, err := n.log.Sync()
		n.syncEnd <- syncResult{durable, err, time.Since(began)}
	}
}

// run does what no frame brings about: ticks, the ends of syncs and flushes,
// calls, and the end of the node.
func (n *Node) run() {
	defer close(n.done)
	for {
		var do func() error
		var ended *bool // what was under way on the disk
		select {
		case <-n.poke:
			do = func() error { return n.round(nil) }
		case <-n.timer.C:
			do = func() error { n.alarm = time.Time{}; return n.round(nil) }
		case r := <-n.syncEnd:
			do, ended = func() error { return n.round(&r) }, &n.syncing
		case r := <-n.flushed:
			do, ended = func() error { return n.cut(r) }, &n.flushing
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
		if n.waiting() {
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

// waiting tells whether a frame came that a round would handle at once.
func (n *Node) waiting() bool {
	return n.inbox.Waiting(transport.Preferred) || n.inbox.Waiting(transport.Ordinary)
}

// arrived is called on the goroutine of a link that brought a frame. If nobody
// has the turn it does the round itself, which spares two changes of goroutine;
// after a few rounds the loop goes on, so that the link is read again.
func (n *Node) arrived() {
	for range 4 {
		if !n.waiting() || !n.turn.TryLock() {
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
	n.broken = n.guarded(do)
	n.sends.Flush()
	if n.broken != nil {
		n.over = true
		n.wake()
		return
	}
	wakes := n.host.Wakes()
	if wakes || n.inbox.Waiting(transport.Wasteful) || len(n.shares.held) > 0 {
		n.arm(tick)
	} else if due := n.host.Due(); due != 0 {
		n.arm(max(tick, time.Until(time.UnixMilli(due))))
	}
	if n.busy && !wakes {
		n.rest.Reset(restTime)
	} else if wakes && !n.busy {
		n.rest.Stop()
	}
	n.busy = wakes
}

// guarded does a thing, and blames the disk if it ends with a panic after rows could not
// be read: a machine may miss what it knows to be there.
func (n *Node) guarded(do func() error) (err error) {
	defer func() {
		if failed := n.rows.Err(); failed != nil && recover() != nil {
			err = n.diskFailed(failed)
		}
	}()
	return do()
}

// arm has the timer fire after d, or before.
func (n *Node) arm(d time.Duration) {
	if at := time.Now().Add(d); n.alarm.IsZero() || at.Before(n.alarm) {
		n.timer.Reset(d)
		n.alarm = at
	}
}

// round lets the host handle what is there.
func (n *Node) round(ended *syncResult) error {
	if ended != nil && ended.err != nil {
		return n.diskFailed(ended.err) // nothing is said any more
	}
	if err := n.machine.err(); err != nil {
		return err
	}
	n.host.Begin(n.now(), time.Now().UnixMilli())
	if err := n.look(); err != nil {
		return err
	}
	if ended != nil {
		if err := n.synced(*ended); err != nil {
			return err
		}
	}
	for ; n.worker.ran.Load() > 0; n.worker.ran.Add(-1) {
		n.host.Ran()
	}
	m := n.members.Load()
	for id := range m.up {
		if m.up[id].Swap(false) {
			n.host.LinkUp(id)
		}
	}
	n.serve()
	n.host.End()
	if err := n.startSync(); err != nil {
		return err
	}
	n.release()
	if err := n.versions.observe(n.host.Protocol()); err != nil {
		return n.diskFailed(err)
	}
	n.startFlush()
	if err := n.host.Err(); errors.Is(err, ErrOtherVersion) {
		return fmt.Errorf("%w; %s", err, useClusterBuild)
	}
	if err := n.host.Err(); err != nil {
		return n.diskFailed(err)
	}
	return n.halted()
}

// look tells the host from time to time whether the disk is full.
func (n *Node) look() error {
	if time.Since(n.lookedAt) < lookEvery {
		return nil
	}
	n.lookedAt = time.Now()
	full, err := n.room.Look()
	if err != nil {
		return n.diskFailed(err)
	}
	if n.host.DiskFull(full) {
		n.o.Log.Warn("the disk is full or has room again", "full", full, "folder", n.o.Dir)
	}
	return nil
}

// diskFailed adds the cause and the operator's next step to an error of the disk.
func (n *Node) diskFailed(err error) error {
	cause, next := "the disk failed, so this process must not vote any more", "replace the disk, or restart the node if the disk is healthy"
	switch {
	case errors.Is(err, storage.ErrFull), errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		cause, next = "out of disk space", "make room on the disk, then restart the node"
	case errors.Is(err, storage.ErrFormat):
		cause, next = "cannot read this data directory", "use the release that wrote it"
	case errors.Is(err, storage.ErrDamaged):
		cause, next = "data corruption detected", "restart the node to resync from its peers, or restore a backup if it has none"
	case errors.Is(err, syscall.EROFS):
		cause, next = "the file system is read-only", "mount it read-write, and check the kernel log for disk errors"
	case errors.Is(err, fs.ErrPermission):
		cause, next = "no permission to use the data directory", "run the node as the user who owns the directory and its files"
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		cause, next = "out of file descriptors", "raise the limit (ulimit -n), then restart the node"
	case errors.Is(err, syscall.ENOLCK):
		cause, next = "the file system does not support locks", "move the data directory to a local disk"
	}
	return fmt.Errorf("%s: %s: %w; %s", n.o.Dir, cause, err, next)
}

// openFailed is diskFailed for opening the directory, where most errors are not the disk's.
func (n *Node) openFailed(err error) error {
	var errno syscall.Errno
	if errors.Is(err, storage.ErrFormat) || errors.As(err, &errno) && errno != syscall.EAGAIN {
		return n.diskFailed(err)
	}
	return err
}

func (n *Node) now() pbft.Ticks { return pbft.Ticks(time.Since(n.began) / tick) }

// serve handles what came. Replicas come first, and nobody has more than a
// bounded time before the others have theirs: whatever one client sends, votes
// and timers do not wait for it. Connections that waste the time come last and
// have together a small share of it; their frames wait at their own end.
func (n *Node) serve() {
	n.handled = n.handle(transport.Preferred, perLook, replicaTime) + n.handle(transport.Ordinary, 1, clientTime)
	if !n.inbox.Waiting(transport.Wasteful) {
		return
	}
	now := time.Now()
	n.lent = min(n.lent+now.Sub(n.lentAt)/wasteShare, clientTime)
	n.lentAt = now
	if n.lent > 0 {
		n.handle(transport.Wasteful, perLook, n.lent)
		n.lent -= time.Since(now)
	}
}

// handle takes frames of one rank, some at once, until none is left or the time is
// up, and returns how many.
func (n *Node) handle(rank transport.Rank, some int, limit time.Duration) (count int) {
	var began time.Time
	for {
		clear(n.received)
		n.received = n.inbox.Take(rank, n.received[:0], some)
		count += len(n.received)
		for _, r := range n.received {
			n.inbox.Judge(r, n.deliver(r.From, r.Frame))
		}
		switch {
		case len(n.received) < some:
			return count
		case began.IsZero():
			began = time.Now()
		case time.Since(began) >= limit:
			return count
		}
	}
}

// deliver hands one frame to the host, and reports whether it was worth it.
func (n *Node) deliver(l *transport.Link, raw []byte) bool {
	f, err := wire.Decode(raw)
	if err != nil {
		n.monitor.junk()
		return false
	}
	if n.o.Behave != nil && int(f.Author) == n.folder.id {
		return true // a replica that lies on purpose does not stop for its own lies
	}
	key := l.Key()
	if id, ok := n.members.Load().index[key]; ok {
		if int(f.Author) == id && n.members.Load().hear(id, l) {
			n.linkUp(auth.PublicKey(key))
		}
		return n.host.Receive(host.Source{Replica: id}, f)
	}
	n.askers.note(asker{key, pbft.ThreadOf(f)}, l)
	return n.ask(key, f)
}

// synced tells the host how a sync ended.
func (n *Node) synced(r syncResult) error {
	if r.err != nil {
		return n.diskFailed(r.err)
	}
	n.lastSync = r.took
	n.host.Synced(r.durable)
	if r.took > stallTime {
		n.o.Log.Warn("the disk stalls", "sync", r.took)
		n.host.DiskStall()
	}
	n.monitor.synced(r.took)
	return nil
}

// startSync starts a sync if something waits and none is under way. While the
// disk is quick and nothing else is to be done the loop waits for it itself:
// that saves two changes of goroutine on the way of a lone write.
func (n *Node) startSync() error {
	n.wantSync = n.host.NeedsSync() || n.wantSync
	for n.wantSync && !n.syncing {
		if n.lastSync > quickSync || n.handled > 1 {
			n.wantSync, n.syncing = false, true
			n.syncAsk <- struct{}{}
			return nil
		}
		n.sends.Flush() // what needs no sync does not wait for it
		began := time.Now()
		durable, err := n.log.Sync()
		if err := n.synced(syncResult{durable, err, time.Since(began)}); err != nil {
			return err
		}
		n.wantSync = n.host.NeedsSync()
	}
	return nil
}

// startFlush flushes the rows once the log is large, so that it can be cut: by
// half at least, which takes a checkpoint that is newer than the last cut.
func (n *Node) startFlush() {
	n.mustFlush = n.host.NeedsFlush() || n.mustFlush
	large := (n.log.Size() >= n.cutAt && n.host.Stable() != n.cutStable || n.rotten.Load()) && time.Since(n.flushAt) >= flushEvery
	if n.flushing || !large && !n.mustFlush {
		return
	}
	n.mustFlush = false
	n.flushing, n.flushAt = true, time.Now()
	n.o.Log.Info("flushing the store", "log", n.log.Size())
	go func() {
		applied, err := n.rows.Flush()
		n.flushed <- flushResult{applied, err}
	}()
}

// cut replaces the log by what of it is still needed.
func (n *Node) cut(r flushResult) error {
	if r.err != nil {
		return n.diskFailed(r.err)
	}
	if err := n.machine.fetched(n.rows); err != nil {
		return err
	}
	n.host.Flushed(r.applied)
	n.o.Log.Info("store flushed", "rows", r.applied)
	if n.log.Size() < n.cutAt && !n.rotten.Load() {
		return n.round(nil) // it was for a state that was installed
	}
	carry := n.host.Carry(r.applied)
	if carry == nil {
		return nil // so much was executed meanwhile that the log still needs it: again
	}
	before := n.log.Size()
	if err := n.log.Cut(append([][]byte{n.folder.genesisRecord()}, carry...)); err != nil {
		return n.diskFailed(err)
	}
	n.host.Carried(n.log.Durable())
	n.rotten.Store(false)
	n.cutAt, n.cutStable = max(someSize(cutSize), 2*n.log.Size()), n.host.Stable()
	n.o.Log.Info("log cut", "before", before, "after", n.log.Size(), "rows", r.applied)
	return nil
}

// halted turns a halt of the core into the error that ends the process.
func (n *Node) halted() error {
	switch why := n.host.Halted(); why {
	case pbft.ReasonNone:
		return nil
	case pbft.ReasonAmnesia:
		return fmt.Errorf("others hold votes of this replica that its log does not know: %w", ErrAmnesia)
	case pbft.ReasonReplaced:
		return n.replaced()
	case pbft.ReasonDiverged:
		return errors.New("this replica's state differs from what f+1 others signed; it stops before it can do harm: replace it with a new member")
	default:
		return fmt.Errorf("the replica stopped: %s; compare the replicas with: tagma status", why)
	}
}

// fail ends the node without another vote or sync.
func (n *Node) fail(err error) {
	if !errors.Is(err, ErrRenewed) {
		n.o.Log.Error("stopped", "error", err)
	}
	n.drainDisk()
	n.close()
	n.setAside(err)
	if errors.Is(err, ErrAmnesia) { // the next start must not trust this log either
		aside := filepath.Join(n.o.Dir, dirForgetful)
		if moved := errors.Join(os.RemoveAll(aside), os.Rename(filepath.Join(n.o.Dir, dirLog), aside), storage.SyncDir(storage.Disk(), n.o.Dir)); moved != nil {
			n.o.Log.Error("remove the log by hand: it does not tell all that this key has signed", "error", moved)
		}
	}
	n.err = err
}

// drainDisk waits for what is under way on the disk.
func (n *Node) drainDisk() {
	close(n.closing)
	<-n.scrubbed
	close(n.syncAsk)
	if n.syncing {
		<-n.syncEnd
	}
	if n.flushing {
		<-n.flushed
	}
}

// cleanStop abdicates, syncs everything, lets the last frames leave and
// closes the log so that the next start has nothing to abstain from.
func (n *Node) cleanStop() error {
	n.host.Begin(n.now(), time.Now().UnixMilli())
	n.host.Stop()
	n.host.End()
	n.drainDisk()
	durable, err := n.log.Sync()
	if err != nil {
		return errors.Join(err, n.close())
	}
	n.host.Synced(durable)
	n.sends.Flush()
	<-time.After(graceTime)
	if _, err := n.rows.Flush(); err != nil {
		return errors.Join(err, n.close())
	}
	err = n.log.Close(true)
	n.log = nil
	return errors.Join(err, n.close())
}
