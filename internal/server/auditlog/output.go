package auditlog

import (
	"crypto/rand"
	"maps"
	"os"
	"slices"
	"time"
)

// output is the series of files that rotation makes, and the position in it.
type output struct {
	o       *Options
	file    *file // nil while none can be opened
	reopen  bool  // it may have been renamed
	header  text  // the file's "open" line, until that is written
	at      position
	resumed *resumption // what the first header is to say
	doubted []gap       // for the writer to mark; at most one for each group and failure

	dirty   bool       // since the last sync began
	syncing chan error // nil unless one runs
	durable cursors    // as of the last sync that has ended
	next    cursors    // as of the one that runs
	unsaved bool       // the position file could not be written; only a sync uses it
}

// open makes sure that a file is open and has its header.
func (x *output) open() (err error) {
	switch {
	case x.file == nil:
	case x.file.emptied():
		x.doubtEmptied()
		x.close(false)
	case x.reopen && x.file.renamed():
		x.close(false)
	}
	if x.reopen = false; x.file == nil {
		if x.file, err = openFile(x.o.Path); err != nil {
			return err
		}
		if x.at.written == nil {
			x.resumed = resume(x.o)
			x.at, x.doubted, x.durable = x.resumed.position, x.resumed.doubted, x.resumed.written.clone()
		}
		x.makeHeader()
	}
	if x.header == nil {
		return nil
	}
	offset := x.file.size
	if n, err := x.file.write(x.header); err != nil {
		x.header = x.header[n:]
		return err
	}
	x.at.header, x.at.headerAt, x.at.opened, x.at.clean = x.header, offset, x.at.written.clone(), false
	x.at.size, x.header, x.resumed = x.file.size, nil, nil
	x.syncAndWait()
	return nil
}

// doubtEmptied records what a truncated or deleted file may have lost. logrotate's copytruncate
// copies the file and then empties it, so the lines in between are nowhere. Unless a complete copy
// lies beside the file, the node cannot tell which those are, and doubts all that the file had.
func (x *output) doubtEmptied() {
	complete := func(path string) (whole bool) {
		withRegular(path, func(f *os.File, size int64) { whole = size >= x.at.size && x.at.describes(f) })
		return whole
	}
	if x.header != nil || slices.ContainsFunc(rotatedFiles(x.o.Path), complete) {
		return
	}
	x.o.Log.Warn("the audit log was truncated or deleted, and may have lost lines; to rotate it, rename it and send SIGHUP instead of using copytruncate")
	x.doubted = append(x.doubted, x.at.written.since(x.at.opened, truncated)...)
}

func (x *output) makeHeader() {
	r, t := x.resumed, &x.header
	if r == nil {
		r = &resumption{after: "rotation"}
	}
	if *t = nil; x.file.torn || r.mayRepeat && !x.file.regular { // a pipe may have got half a line
		t.raw("\n")
	}
	t.start(time.Now().UnixMilli())
	t.word(fieldKind, "open")
	t.hex(fieldCluster, x.o.Cluster[:])
	t.signed(fieldNode, int64(x.o.Node))
	t.word(fieldID, rand.Text())
	t.word(fieldAfter, r.after)
	t.flag(fieldReads, x.o.Reads)
	t.flag(fieldMayRepeat, r.mayRepeat)
	t.raw("}\n")
}

// write appends lines that bring the groups to upTo. After an error, the next call must begin with lines[n:].
func (x *output) write(lines []byte, upTo cursors) (n int, err error) {
	if err = x.open(); err == nil {
		n, err = x.file.write(lines)
	}
	if err == nil && upTo != nil {
		x.dirty = x.dirty || n > 0 || !maps.Equal(x.at.written, upTo)
		maps.Copy(x.at.written, upTo)
		x.at.size = x.file.size
	}
	return n, err
}

// sync starts a sync in the background if one is needed, and reports whether nothing is left to do.
func (x *output) sync() (idle bool) {
	if len(x.syncing) > 0 {
		x.awaitSync()
	}
	if x.syncing == nil && x.dirty {
		x.startSync()
	}
	return x.syncing == nil && x.doubted == nil
}

func (x *output) syncAndWait() {
	x.awaitSync()
	x.startSync()
	x.awaitSync()
}

// startSync saves the position after the lines that it counts. It keeps the old one while damage
// is unmarked, so that a restart finds that again.
func (x *output) startSync() {
	f, raw, marked, result := x.file, x.at.encode(), x.doubted == nil, make(chan error, 1)
	x.dirty, x.syncing, x.next = false, result, x.at.written.clone()
	go func() {
		err := f.sync()
		if err == nil && marked {
			x.save(raw)
		}
		result <- err
	}()
}

func (x *output) save(raw []byte) {
	err := savePosition(x.o.Dir, raw)
	if err != nil && !x.unsaved {
		x.o.Log.Warn("cannot save the position of the audit log", "error", err)
	}
	x.unsaved = err != nil
}

func (x *output) awaitSync() {
	if x.syncing == nil {
		return
	}
	if err := <-x.syncing; err != nil {
		x.o.Log.Error("cannot sync the audit log; recent lines may be lost", "error", err)
		x.doubted, x.next = append(x.doubted, x.at.written.since(x.durable, damaged)...), x.at.written.clone()
	}
	x.syncing, x.durable = nil, x.next
}

// close ends the present file. clean says that the node stops, and that all its lines are written.
func (x *output) close(clean bool) {
	if x.file == nil {
		return
	}
	if x.header == nil {
		x.at.clean = clean
		x.syncAndWait()
	}
	x.file.close()
	x.file = nil
}
