package sim

import (
	"errors"

	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// Disks that fail and disks that lie.
//
// A sync that fails is the disk's last honest word: the process ends, and a
// start goes on with what really is there (D6). Any replica stands that.
//
// A disk that forgets or changes what it acknowledged makes its replica one of
// the f: kind "decay". Its host is honest. Either it notices and stops for good
// (D5), or it votes on what it no longer knows, and the others must bear it.

// broke ends the process because a sync failed; its page cache stays.
func (n *node) broke(err error) {
	if n.dark {
		return
	}
	if !errors.Is(err, storage.ErrSyncFault) {
		panic("sim: disk: " + err.Error())
	}
	n.w.mark("sync failed")
	n.w.result.Crashes++
	if n.up {
		n.down(n.data.Chance(1, 4))
	}
	n.w.bootLater(n, micros(n.data.Scale(1, 500))*millisecond)
}

// refused is a start that found its disk wanting: for good.
func (n *node) refused(what string, err error) {
	if n.dark {
		return
	}
	if n.correct() {
		n.w.violate(n, "I5", what+" does not open: "+err.Error())
		return
	}
	n.halted = true
	switch {
	case errors.Is(err, storage.ErrCorrupt):
		what = "corrupt log"
	case errors.Is(err, storage.ErrNoLog):
		what = "no log"
	case errors.Is(err, host.ErrRowsLost):
		what = "rows lost"
	}
	n.w.mark("refused to start: " + what)
	if n.host != nil || n.up {
		n.die()
	}
}

// picture is what a disk held at some moment.
type picture struct {
	fs   *storage.CrashFS
	rows *storage.MemRows
}

// decay ends a process and damages its disk.
func (w *World) decay(c *Chooser, span micros) {
	var list []*node
	for _, n := range w.nodes {
		if n.kind == "decay" && n.up {
			list = append(list, n)
		}
	}
	if len(list) == 0 {
		return
	}
	n := list[c.Choose(len(list))]
	w.crash(n, c.Chance(1, 2), span)
	rows, _ := n.rows.(*storage.MemRows)
	now := picture{n.fs.Crash(), rows}
	switch kind := c.Choose(12); kind {
	case 0, 7, 8: // this time it keeps everything
	case 1:
		n.fs = storage.NewCrashFS(n.data.Choose)
		w.mark("disk lost")
	case 2:
		if rows != nil {
			n.rows = storage.NewMemRows()
			w.mark("rows lost")
		}
	case 3, 9, 10, 11:
		if n.old.fs != nil && rows != nil {
			n.fs, n.rows = n.old.fs.Crash(), n.old.rows
			w.mark("disk rolled back")
		}
	default:
		if err := damage(c, n.fs, now.fs, kind); err != nil {
			panic("sim: disk: " + err.Error())
		}
		if c.Chance(3, 4) {
			ruin(c, n.fs)
		}
		w.mark("disk damaged")
	}
	n.old = now
}

// block is what a disk writes to a wrong place, or not at all.
const block = 4096

// damage changes a file of the log: a flipped bit, a block that reads as zeros,
// or one that holds what belongs elsewhere.
func damage(c *Chooser, fs, from *storage.CrashFS, kind int) error {
	fs.FailSync(0) // a fault that waits for the replica's next sync is not for this one
	names, err := fs.List("log")
	if err != nil || len(names) == 0 {
		return err
	}
	name := "log/" + names[c.Choose(len(names))]
	f, err := fs.OpenReadWrite(name, "")
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return err
	}
	at := int64(c.Choose(int(info.Size())))
	bytes := make([]byte, 1)
	switch kind {
	case 4:
		if _, err := f.ReadAt(bytes, at); err != nil {
			return err
		}
		bytes[0] ^= 1 << c.Choose(8)
	case 5:
		at = at / block * block
		bytes = make([]byte, min(block, info.Size()-at))
	default:
		other, err := from.Open("log/" + names[c.Choose(len(names))])
		if err != nil {
			return nil // the power loss took it
		}
		at = at / block * block
		bytes = make([]byte, min(block, info.Size()-at))
		other.ReadAt(bytes, int64(c.Choose(8))*block)
	}
	if _, err := f.WriteAt(bytes, at); err != nil {
		return err
	}
	return f.Sync()
}
