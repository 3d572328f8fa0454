package auditlog

import (
	"bytes"
	"log/slog"
	"os"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// stallTime is how long Open and Close wait for the disk, and after how long a write counts as blocked.
const stallTime = 5 * time.Second

// Options of a Log.
type Options struct {
	Path       string
	Dir        string           // the node's data directory, which gets the position file
	Reads      bool             // also record the unordered reads that succeed
	Reopen     <-chan os.Signal // may be nil
	QueueBytes int              // for slots; other events may take half as much again
	Cluster    wire.Digest
	Node       int
	Machine    machine.Machine
	Log        *slog.Logger
}

// Reason says why a gap's slots are missing.
type Reason string

// The reasons.
const (
	Joined      Reason = "joined"         // the node got a copy of the data when it joined the group, and did not execute those slots
	Recovery    Reason = "recovery"       // the group was recovered, and starts after those slots
	NotRecorded Reason = "not-recorded"   // the node ran without an audit log, or stopped before it wrote those lines
	transferred Reason = "state-transfer" // the node had fallen behind, and got a copy of the data without executing those slots
	overflow    Reason = "overflow"       // the disk was full or slow, and the queue of unwritten lines filled up
	damaged     Reason = "damaged"        // the node found corrupt lines after a crash, or failed to sync the file
	truncated   Reason = "truncated"      // the node found its file truncated or deleted, and no complete copy beside it. The gap covers all slots of that file, because the node cannot tell which were copied
)

// Stats are counted from Open on.
type Stats struct {
	Blocked    bool   // the file fails or stalls now
	Dropped    uint64 // events that found the queue full
	Suppressed uint64 // events beyond their rate limit
	GapSlots   uint64 // slots in the gaps
}

// Log is an open audit log. It is safe for concurrent use.
type Log struct {
	o        Options
	keyValue bool // the machine is or embeds kv.Machine
	queue    *queue
	writer   *writer
}

// Open fails for a path that needs correcting. It keeps trying a disk that is full, failing or slow.
func Open(o Options) (*Log, error) {
	o.Log = o.Log.With("file", o.Path)
	_, keyValue := o.Machine.(interface{ Inspect([]byte) (kv.Op, error) })
	l := &Log{o: o, keyValue: keyValue, queue: newQueue(o.QueueBytes, o.Log)}
	l.writer = newWriter(&l.o, l.queue, keyValue)
	opened, stalled := make(chan error), make(chan struct{})
	go func() {
		err := l.writer.output.open()
		if isTemporary(err) {
			err = nil
		}
		select {
		case opened <- err:
			if err != nil {
				return
			}
		case <-stalled:
		}
		l.writer.run()
	}()
	select {
	case err := <-opened:
		if err != nil {
			return nil, advice.Wrap(err, "give --audit-log a file of its own, in an existing directory that this user may write", "cannot open the audit log: %v", err)
		}
	case <-time.After(stallTime):
		l.writer.setBlocked(errStalled)
		close(stalled)
	}
	return l, nil
}

// Executed implements trail.Sink.
func (l *Log) Executed(s *trail.Slot) { l.queue.addOrdered(entry{Slot: s}) }

// Transferred implements trail.Sink.
func (l *Log) Transferred(group, seq uint64) { l.Skip(group, seq, transferred) }

// Skip says that a replica goes on after a slot. Whatever the log lacks up to there becomes a gap.
func (l *Log) Skip(group, seq uint64, why Reason) {
	l.queue.addOrdered(entry{Slot: &trail.Slot{Group: group, Seq: seq}, gap: why})
}

// Observed implements trail.Sink.
func (l *Log) Observed(group uint64, e trail.Event) {
	c := l.classify(&e)
	if c == reads && !l.o.Reads {
		return
	}
	now := time.Now()
	l.queue.addLocal(c, group, &e, now, func() *trail.Slot {
		kept := trail.Event{Kind: e.Kind, Refusal: e.Refusal, Client: e.Client, Number: e.Number,
			Keyspace: bytes.Clone(e.Keyspace), Op: bytes.Clone(e.Op), Result: bytes.Clone(e.Result[:min(len(e.Result), 1)])}
		return &trail.Slot{Group: group, Time: now.UnixMilli(), Events: []trail.Event{kept}}
	})
}

func (l *Log) classify(e *trail.Event) class {
	switch {
	case e.Kind == trail.Connection:
		return connections
	case e.Refusal != trail.None:
		return refusals
	case e.Kind == trail.StateRead:
		return backups
	case !l.keyValue || len(e.Result) == 0:
		return reads
	}
	switch kv.Code(e.Result[0]) {
	case kv.CodeLoginFailed:
		return logins
	case kv.CodeNoUser, kv.CodeNotLoggedIn, kv.CodeDenied, kv.CodeNoRight, kv.CodePermanent, kv.CodeTooManyRules:
		return refusals
	}
	return reads
}

// Stats returns the present figures, which are zero for a nil Log.
func (l *Log) Stats() Stats {
	if l == nil {
		return Stats{}
	}
	return Stats{l.writer.blocked.Load(), l.queue.dropped.Load(), l.queue.suppressed.Load(), l.writer.gapSlots.Load()}
}

// Close writes what is queued, unless the file is blocked.
func (l *Log) Close() {
	close(l.writer.stop)
	select {
	case complete := <-l.writer.done:
		if complete {
			return
		}
	case <-time.After(stallTime):
	}
	l.o.Log.Error("stopping with audit lines unwritten; the next start writes those of slots, or marks the gap")
}
