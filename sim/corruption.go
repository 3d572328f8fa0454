package sim

import (
	"bytes"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/tagma-db/tagma/internal/state/storage"
)

// corruptLogs names the fault in Options.Faults at which all replicas lose power and each finds
// up to one page of its log damaged. They stay correct: the damage does not count towards f.
const corruptLogs = "corrupt logs"

const (
	sector = 512
	page   = 16 << 10 // a disk's pages may begin at any block of a file
)

// corruption is what one such fault expects of a node's next start.
type corruption struct {
	synced [][]byte // the records that it must replay, in order
	kind   byte     // of the record that was hit
	left   *int     // nodes that have not repaired records after this fault; halted liars do not count
	page   bool     // a whole page was lost
}

// openLog opens a node's log and returns its records up to a position.
func (w *World) openLog(fs *storage.CrashFS, create bool, last uint64) (log *storage.Log, records [][]byte, err error) {
	o := storage.LogOptions{FS: fs, Dir: "log", SegmentBytes: w.plan.segment, Repairable: true}
	log, err = storage.OpenLog(o, create, func(position uint64, record []byte) error {
		if position <= last {
			records = append(records, bytes.Clone(record))
		}
		return nil
	})
	return log, records, err
}

// corruptAll damages records that a later sync covers. If varied, it may instead hit the last
// sync or parity, and the power may fail again during the repair.
func (w *World) corruptAll(c *Chooser, varied bool) {
	left := new(int)
	if w.pages == nil {
		w.pages = w.source.of("bad pages")
	}
	var pages *Chooser
	if w.pages.Chance(1, 2) {
		pages = w.pages
	}
	for _, n := range w.nodes {
		if !n.halted {
			*left++
		}
		if !n.up {
			continue // its last damage may still be there
		}
		if !varied {
			_ = n.disk.log.Confirm() // if it fails, the process ends here anyway
		}
		last := n.disk.log.Durable()
		w.crash(n, true, micros(c.Scale(1, 200))*millisecond)
		_, synced, err := w.openLog(n.fs.Crash(), false, last)
		if err != nil || len(synced) == 0 {
			continue // its start reports the error
		}
		record := synced[len(synced)-c.Scale(1, len(synced))] // recent ones matter most
		n.corruption = corruption{synced, record[0], left, pages != nil}
		corrupt(c, n.fs, record, varied && c.Chance(1, 4), pages)
		if varied && c.Chance(1, 2) {
			n.fs.CutPower(1 + c.Choose(12))
			if _, _, err := w.openLog(n.fs, false, 0); errors.Is(err, storage.ErrPowerCut) {
				w.mark("power loss during a repair")
			}
			n.fs = n.fs.Crash()
		}
	}
}

// corruptLast ends the faults of a run that asks for corruption, so that no seed goes without.
func (w *World) corruptLast() {
	if slices.Contains(w.plan.kinds, faultCorrupt) {
		w.corruptAll(w.source.of("last corruption"), false)
	}
}

// corrupt damages a record or the block after it, and sometimes a copy of the manifest too.
// Unless pages is nil, it chooses a whole page around that place, which is lost.
func corrupt(c *Chooser, fs *storage.CrashFS, record []byte, after bool, pages *Chooser) {
	if c.Chance(1, 4) {
		editFile(fs, []string{"log/manifest", "log/manifest.spare"}[c.Choose(2)], func(b []byte) { b[c.Choose(len(b))] ^= 1 << c.Choose(8) })
	}
	names, at := segments(fs), -1
	for i := len(names) - 1; i >= 0 && at < 0; i-- {
		editFile(fs, names[i], func(b []byte) {
			if at = bytes.Index(b, record); at < 0 {
				return
			}
			at += c.Choose(len(record))
			size := []int{0, sector, block}[c.Choose(3)]
			if after {
				at, size = min(at+block, len(b)-1), block
			}
			b[at] ^= 1 << c.Choose(8)
			if pages != nil {
				from := max(0, at/block-pages.Choose(page/block)) * block
				clear(b[from:min(from+page, len(b))])
			} else if size > 0 {
				clear(b[at/size*size : min(at/size*size+size, len(b))])
			}
		})
	}
}

// ruin zeroes more adjacent blocks of a log than parity restores.
func ruin(c *Chooser, fs *storage.CrashFS) {
	if names := segments(fs); len(names) > 0 {
		editFile(fs, names[c.Choose(len(names))], func(b []byte) {
			at := c.Choose(len(b)/block+1) * block
			clear(b[at:min(at+3*page, len(b))])
		})
	}
}

func segments(fs *storage.CrashFS) (paths []string) {
	names, _ := fs.List("log") // a lost disk has none
	for _, name := range names {
		if strings.HasSuffix(name, ".segment") {
			paths = append(paths, "log/"+name)
		}
	}
	return paths
}

func editFile(fs *storage.CrashFS, name string, change func([]byte)) {
	check := func(err error) {
		if err != nil {
			panic("sim: disk: " + err.Error())
		}
	}
	f, err := fs.OpenReadWrite(name, "")
	check(err)
	info, err := f.Stat()
	check(err)
	content := make([]byte, info.Size())
	_, err = f.ReadAt(content, 0)
	check(err)
	change(content)
	_, err = f.WriteAt(content, 0)
	check(errors.Join(err, f.Sync()))
}

// checkRepairs checks that corruption has cost a start no synced record [I5], and that a healthy disk is not blamed.
func (n *node) checkRepairs(log *storage.Log, records [][]byte) {
	x, repairs := n.corruption, log.Repairs()
	n.corruption = corruption{}
	if x.synced == nil {
		if n.correct() && len(repairs) > 0 {
			n.w.violate(n, "I5", "an undamaged log was repaired")
		}
		return
	}
	if len(records) < len(x.synced) || !slices.EqualFunc(records[:len(x.synced)], x.synced, bytes.Equal) {
		n.w.violate(n, "I5", "a repaired log differs from what was synced")
	}
	counted := false
	for _, r := range repairs {
		n.w.mark("repaired: " + r.Part)
		if r.Part != "records" || counted { // a page may hold records of two syncs
			continue
		}
		counted = true
		n.w.mark("repaired: a record of kind " + strconv.Itoa(int(x.kind)))
		*x.left--
		if *x.left == 0 {
			n.w.mark("repaired: records at every replica")
		}
		if *x.left == 0 && x.page {
			n.w.mark("repaired: a page at every replica")
		}
	}
}
