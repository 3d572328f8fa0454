package node

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost"
)

const (
	correctionsName     = "clock-corrections"
	maxCorrectionsBytes = 1 << 20
)

// readClocks reads the monotonic clock and the wall clock at the same moment, so that a pause
// of the process does not look like a jump of one against the other.
func (n *Node) readClocks() (now message.Ticks, wallMillis int64) {
	t := time.Now()
	now = 1 + message.Ticks(t.Sub(n.began)/tick) // to many timers, tick 0 means that they do not run
	if n.o.ClockError != nil {
		t = t.Add(n.o.ClockError())
	}
	return now, t.UnixMilli()
}

// correctionsFile keeps the clock corrections of the node's replicas, so that a group whose members
// restart together resumes at its own time. A node that loses the file gets the time from its peers.
type correctionsFile struct {
	path       string
	log        *slog.Logger
	correcting bool // as last logged; the loop lock guards it

	staged  atomic.Pointer[multihost.Corrections] // not nil: a writer is waiting
	mu      sync.Mutex                            // held by the writer
	writing sync.WaitGroup
}

// open returns what was saved in a node's directory.
func (f *correctionsFile) open(dir string, log *slog.Logger) (saved multihost.Corrections) {
	f.path, f.log = filepath.Join(dir, correctionsName), log
	text, err := files.ReadBounded(f.path, maxCorrectionsBytes)
	if err == nil {
		err = json.Unmarshal(text, &saved)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read the clock corrections; taking the time from the peers", "path", f.path, "error", err)
		return nil
	}
	f.report(saved)
	return saved
}

// report logs when the node begins and ceases to correct its clock.
func (f *correctionsFile) report(c multihost.Corrections) {
	switch {
	case len(c) > 0 && !f.correcting:
		f.log.Warn("this host's clock differs from its group's time; correcting for it", "ms_by_group", c, "next", "tagma doctor")
	case len(c) == 0 && f.correcting:
		f.log.Info("this host's clock needs no more correction")
	}
	f.correcting = len(c) > 0
}

// save writes the file in the background.
func (f *correctionsFile) save(c multihost.Corrections) {
	f.report(c)
	if f.staged.Swap(&c) == nil {
		f.writing.Go(f.write)
	}
}

func (f *correctionsFile) write() {
	f.mu.Lock()
	defer f.mu.Unlock()
	text, err := json.Marshal(f.staged.Swap(nil))
	if err == nil {
		err = files.ReplaceFile(f.path, text, 0o600)
	}
	if err != nil {
		f.log.Warn("cannot save the clock corrections", "error", err)
	}
}
