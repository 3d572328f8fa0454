package node

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/storage"
)

// A scrub reads scrubSize bytes of rows every scrubEvery, and after the last of them
// the log, and rests: half a MiB a second in the long run, and nothing on the network.
const (
	scrubEvery = time.Second
	scrubSize  = 512 << 10
	scrubRest  = time.Minute // at least, from one round to the next
)

// scrubber looks for damage before somebody needs what is damaged.
func (n *Node) scrubber() {
	defer close(n.scrubbed)
	timer := time.NewTimer(scrubRest)
	defer timer.Stop()
	var from []byte
	for {
		select {
		case <-timer.C:
			wait := scrubEvery
			if from = n.scrub(from, scrubSize); from == nil {
				wait = max(scrubRest, scrubEvery*time.Duration(n.log.Size()/scrubSize))
			}
			timer.Reset(wait)
		case <-n.closing:
			return
		}
	}
}

// scrub reads on from a key. Damaged rows end the process as any failed read
// does; a damaged log is written anew from memory.
func (n *Node) scrub(from []byte, size int) (next []byte) {
	if next = n.rows.Scrub(from, size); next == nil {
		if err := n.log.Scrub(); err != nil {
			n.o.Log.Warn("the log is damaged, and is written anew", "error", err)
			n.rotten.Store(true)
		}
	}
	if n.rotten.Load() || n.rows.Err() != nil {
		n.wake()
	}
	return next
}

// dirDamaged is where damaged rows are set aside.
const dirDamaged = "rows-damaged"

// setAside puts rows away that are damaged, if that is what err says and others
// can help: the next start fetches the state from them. The log goes on to tell
// what this key has signed.
func (n *Node) setAside(err error) (done bool) {
	if !errors.Is(err, storage.ErrDamaged) || len(n.cfg.Members) == 1 {
		return false
	}
	aside := filepath.Join(n.o.Dir, dirDamaged)
	if err = os.RemoveAll(aside); err == nil {
		err = os.Rename(filepath.Join(n.o.Dir, dirRows), aside)
	}
	if err != nil {
		n.o.Log.Error("remove the rows by hand: they are damaged", "error", err)
	}
	return err == nil
}

// rowsMemory is what the rows of a node may take, at most.
var rowsMemory = storage.PebbleOptions{MemTableBytes: 32 << 20, CacheBytes: 128 << 20}

// someSize is a size from three quarters of one on. Nodes execute the same, and would all
// write their rows to disk in one moment, in which the group waits: so each does it at
// another.
func someSize(most int64) int64 { return most - rand.Int64N(most/4) }

// openRows opens the rows. Damaged ones are set aside where others can help.
func (n *Node) openRows() (err error) {
	dir, o := filepath.Join(n.o.Dir, dirRows), rowsMemory
	o.MemTableBytes = uint64(someSize(int64(o.MemTableBytes)))
	n.rows, err = storage.OpenPebble(n.o.FS, dir, o)
	if n.setAside(err) {
		n.o.Log.Warn("the rows are damaged, and are fetched anew", "error", err)
		n.rows, err = storage.OpenPebble(n.o.FS, dir, o)
	}
	if err != nil {
		return n.diskFailed(err)
	}
	return nil
}
