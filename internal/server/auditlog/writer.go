package auditlog

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/kv"
)

const (
	batchDelay   = 10 * time.Millisecond // between two writes, so that slots share them
	syncInterval = time.Second
	flushBytes   = 256 << 10
)

var errStalled = errors.New("the disk does not respond")

// writer is the goroutine that turns entries into lines, each once. While the output fails, it keeps
// its lines and retries, so only the queue ever drops anything.
type writer struct {
	o      *Options
	queue  *queue
	output output
	lines  formatter
	ahead  cursors // including the lines that are not written yet

	stop     chan struct{}
	done     chan bool // whether everything was written
	blocked  atomic.Bool
	gapSlots atomic.Uint64
}

func newWriter(o *Options, q *queue, keyValue bool) *writer {
	lines := formatter{keyValue: keyValue}
	switch o.Machine.(type) {
	case kv.Machine, *kv.Machine:
	default:
		lines.extended = true
	}
	return &writer{o: o, queue: q, output: output{o: o}, lines: lines, stop: make(chan struct{}), done: make(chan bool, 1)}
}

func (w *writer) run() {
	complete := w.flush() // the output knows its cursors once it is open
	if complete {
		w.ahead = w.output.at.written.clone()
		complete = w.serve()
	}
	w.output.close(complete)
	w.done <- complete
}

// serve runs until Close, and reports whether it has written everything.
func (w *writer) serve() bool {
	for syncDue := time.After(syncInterval); w.drain(); {
		select {
		case <-w.queue.wake:
			time.Sleep(batchDelay)
		case <-w.o.Reopen:
			w.output.reopen = true
		case <-syncDue:
			w.reportOmitted()
			if !w.flush() {
				return false
			}
			if syncDue = nil; w.output.sync() {
				continue
			}
		case <-w.stop:
			w.reportOmitted()
			return w.drain() && (w.output.doubted == nil || w.drain()) // the last write may find a truncation
		}
		if syncDue == nil {
			syncDue = time.After(syncInterval)
		}
	}
	return false
}

// drain writes what is queued. Like flush, it reports false if the log was closed while it was blocked.
func (w *writer) drain() bool {
	defer w.queue.release()
	for _, g := range w.output.doubted {
		w.markGap(g)
	}
	w.output.doubted = nil
	for _, e := range w.queue.take() {
		switch {
		case e.gap != "":
			w.skipTo(e.Group, e.Seq, e.gap)
		case e.class != ordered:
			w.lines.beginLocal(e.Slot, e.class != reads)
			w.format(&e.Events[0])
		case !w.writeSlot(e.Slot):
			return false
		}
		if len(w.lines.text) >= flushBytes && !w.flush() {
			return false
		}
	}
	return w.flush()
}

func (w *writer) writeSlot(s *trail.Slot) bool {
	if w.ahead[s.Group].contradicts(s) {
		w.rewind(s)
	}
	if s.Seq <= w.ahead[s.Group].slot {
		return true
	}
	w.skipTo(s.Group, s.Seq-1, NotRecorded)
	w.lines.beginSlot(s, w.ahead[s.Group].lines)
	for i := range s.Events {
		w.format(&s.Events[i])
		if len(w.lines.text) >= flushBytes {
			w.ahead.advance(s.Group, cursor{s.Seq - 1, w.lines.n, s.Time})
			if !w.flush() {
				return false
			}
		}
	}
	w.ahead[s.Group] = cursor{slot: s.Seq, time: s.Time}
	return true
}

// rewind makes the log go on with a slot whose number it has passed.
func (w *writer) rewind(s *trail.Slot) {
	w.o.Log.Warn("the group has returned to an earlier state; the audit log repeats slot numbers", "group", s.Group, "first", s.Seq)
	t := &w.lines.text
	t.start(time.Now().UnixMilli())
	t.unsigned(fieldGroup, s.Group)
	t.word(fieldKind, "rewind")
	t.unsigned(fieldFirst, s.Seq)
	t.raw("}\n")
	w.ahead[s.Group] = cursor{slot: s.Seq - 1}
}

// format survives a bug in describing an operation, which would otherwise stop all replicas in the
// same slot, and again at each restart.
func (w *writer) format(e *trail.Event) {
	length, n := len(w.lines.text), w.lines.n
	defer func() {
		if cause := recover(); cause != nil {
			w.o.Log.Error("cannot describe an operation in the audit log; please report this bug", "panic", fmt.Sprint(cause))
			w.lines.text, w.lines.n = w.lines.text[:length], n
			w.lines.begin(e)
			w.lines.finish("unknown", "unknown")
		}
	}()
	w.lines.event(e)
}

func (w *writer) skipTo(group, seq uint64, why Reason) {
	if last := w.ahead[group].slot; last < seq {
		w.markGap(gap{group, last + 1, seq, why})
		w.ahead[group] = cursor{slot: seq}
	}
}

func (w *writer) markGap(g gap) {
	w.gapSlots.Add(g.last - g.first + 1)
	w.o.Log.Warn("the audit log has a gap", "group", g.group, "first", g.first, "last", g.last, "reason", string(g.why))
	t := &w.lines.text
	t.start(time.Now().UnixMilli())
	t.unsigned(fieldGroup, g.group)
	t.word(fieldKind, "gap")
	t.unsigned(fieldFirst, g.first)
	t.unsigned(fieldLast, g.last)
	t.word(fieldReason, string(g.why))
	t.raw("}\n")
}

func (w *writer) reportOmitted() {
	t := &w.lines.text
	for from, count := range w.queue.takeOmitted() {
		t.start(time.Now().UnixMilli())
		t.client(&from.client)
		t.word(fieldKind, "omitted")
		t.word(fieldWhat, classNames[from.class])
		t.unsigned(fieldCount, count)
		t.raw("}\n")
	}
}

// flush writes the lines. It gives up only if the log is closed.
func (w *writer) flush() bool {
	rest := []byte(w.lines.text)
	for pause, last := time.Duration(0), false; !last; {
		select {
		case <-w.stop:
			last = true
		default:
		}
		watchdog := time.AfterFunc(stallTime, func() { w.setBlocked(errStalled) })
		n, err := w.output.write(rest, w.ahead)
		watchdog.Stop()
		w.setBlocked(err)
		if err == nil {
			if w.lines.text = w.lines.text[:0]; cap(w.lines.text) > 4*flushBytes {
				w.lines.text = nil
			}
			return true
		}
		rest, pause = rest[n:], flow.Backoff(pause, batchDelay, time.Second)
		select {
		case <-w.o.Reopen:
			w.output.reopen = true
		case <-w.stop:
		case <-time.After(pause):
		}
	}
	return false
}

// setBlocked logs each failure, and its end, once.
func (w *writer) setBlocked(err error) {
	switch was := w.blocked.Swap(err != nil); {
	case err != nil && !was:
		w.o.Log.Error("cannot write the audit log; lines wait in memory until the queue is full", "error", err)
	case err == nil && was:
		w.o.Log.Info("the audit log accepts writes again")
	}
}
