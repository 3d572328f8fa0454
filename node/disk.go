package node

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

const (
	truncateSize = 64 << 20               // bytes of WAL after which it is truncated, less jitter
	flushEvery   = time.Second            // least time between two flushes for truncation
	spaceEvery   = 250 * time.Millisecond // least time between two checks of free space
	rereadAfter  = 30 * time.Second       // pause after a failure to read the WAL back
)

// disk is the durable storage of the process: the locked data directory with its WAL,
// stores and disk reserve. It syncs, flushes and scrubs in the background, and knows
// nothing of replicas: the loop receives from synced and flushed and tells them.
// The loop lock guards it, except for what the background goroutines share.
type disk struct {
	readSlots chan struct{} // see readWorkers

	fsys storage.FS
	dir  string
	log  *slog.Logger

	memory memory.Budget
	cache  *storage.Cache // for all stores

	lock     io.Closer
	removing sync.WaitGroup // the deletions in dirRemoved
	trash    sync.Mutex     // held to add to dirRemoved, or to remove it
	wal      *storage.Log
	opened   atomic.Pointer[[]*store] // replaced as a whole
	closeErr error                    // the first from closing a store

	stalls    stallDetector
	reserve   *storage.Room
	share     diskShare
	full      bool
	checkedAt time.Time // when full was determined

	syncing, flushing bool // until the loop has received the result
	syncRequests      chan struct{}
	synced            chan syncResult
	flushed           chan flushResult
	flushedAt         time.Time
	truncateAt        int64 // bytes of WAL

	walCorrupt   atomic.Bool   // set by the scrubber or by replay; the next truncation rewrites the WAL
	unreadableAt time.Time     // when replay last failed on the present WAL
	rewritePause time.Duration // before an idle node tries that rewrite again
	walRepairs   int           // at the start, and by such truncations
	scrubbing    sync.WaitGroup
}

type syncResult struct {
	durable uint64 // position in the WAL
	err     error
	took    time.Duration
}

type flushResult struct {
	stores  []*store
	applied []uint64 // the last durable step of each
	err     error
}

func newDisk(o Options) *disk {
	return &disk{fsys: o.FS, dir: o.Dir, log: o.Log, memory: memory.Budget(o.Memory), truncateAt: jitter(truncateSize),
		syncRequests: make(chan struct{}, 1), synced: make(chan syncResult, 1), flushed: make(chan flushResult, 1)}
}

// jitter returns between three quarters and all of a size. Replicas write the same data,
// so with equal thresholds they would all flush at once and stall the group.
func jitter(size int64) int64 { return size - rand.Int64N(size/4) }

// memTable returns the size of a memtable that has one of so many shares of the budget.
func (d *disk) memTable(shares int) int64 { return jitter(d.memory.MemTable(shares)) }

// acquire locks the directory and checks its format and free space before the WAL is written.
func (d *disk) acquire() (err error) {
	if d.lock, err = storage.LockDir(d.fsys, d.dir); err != nil {
		return err
	}
	if err := storage.CheckPebbleFormat(d.fsys, filepath.Join(d.dir, dirRows)); err != nil {
		return err
	}
	if err := storage.SyncDir(d.fsys, d.dir); err != nil { // a key that Join installed must be durable before it votes
		return err
	}
	if d.reserve, err = storage.NewRoom(d.fsys, d.dir); err != nil {
		return err
	}
	return d.checkSpace() // may release the reserve for a new WAL segment
}

// open opens the WAL and the stores' caches and returns the WAL's records.
func (d *disk) open(f *folder) (records datadir.Records, err error) {
	if d.wal, records, err = f.OpenWAL(d.fsys); err != nil {
		return nil, d.openFailed(err)
	}
	logRepairs(d.log, d.wal)
	d.walRepairs = len(d.wal.Repairs())
	d.readSlots = make(chan struct{}, d.memory.ReadWorkers())
	d.cache = storage.NewCache(d.memory.BlockCache(), d.memory.NodeCache())
	return records, nil
}

// start starts the background goroutines. The scrubber calls wake when it finds corruption.
func (d *disk) start(closing <-chan struct{}, wake func()) {
	d.scrubbing.Go(func() { d.scrubber(closing, wake) })
	go func() {
		for range d.syncRequests {
			d.synced <- d.sync()
		}
	}()
}

// checkSpace updates full, unless it did so recently.
func (d *disk) checkSpace() (err error) {
	if time.Since(d.checkedAt) < spaceEvery {
		return nil
	}
	d.warnOfSkippedMerges()
	was := d.full
	d.checkedAt = time.Now()
	if d.full, err = d.reserve.Look(); err != nil || d.full == was {
		return err
	}
	if d.full {
		d.log.Warn("disk almost full; rejecting writes", "dir", d.dir)
	} else {
		d.log.Info("disk space recovered", "dir", d.dir)
	}
	return nil
}

func (d *disk) sync() syncResult {
	began := time.Now()
	durable, err := d.wal.Sync()
	return syncResult{durable, err, time.Since(began)}
}

// startSync syncs the WAL in the background. No other sync may be in progress.
func (d *disk) startSync() {
	d.syncing = true
	d.syncRequests <- struct{}{}
}

// flushDue reports whether to flush the store so that the WAL can be truncated, or a
// full disk gets space back. shrinks says that truncating would now drop records.
func (d *disk) flushDue(shrinks bool) bool {
	rested := time.Since(d.flushedAt) >= flushEvery
	return rested && d.truncateDue(shrinks) || slices.ContainsFunc(d.stores(), func(s *store) bool {
		return s.defragFlushed != s.rows.Defragmentations() || rested && d.full && s.rows.Reclaimable() > 0
	})
}

func (d *disk) truncateDue(shrinks bool) bool {
	return shrinks && d.wal.Size() >= d.truncateAt || d.walCorrupt.Load() ||
		slices.ContainsFunc(d.stores(), func(s *store) bool { return s.defragmented != s.rows.Defragmentations() })
}

// startFlush flushes stores in the background. No other flush may be in progress.
func (d *disk) startFlush(stores []*store) {
	d.flushing, d.flushedAt = true, time.Now()
	for _, s := range stores {
		s.defragFlushed = s.rows.Defragmentations()
	}
	if err := checkFileLimit(0); err != nil {
		d.log.Warn("the stores may run out of file descriptors", "error", err)
	}
	d.log.Info("flushing the store", "wal_bytes", d.wal.Size())
	go func() { d.flushed <- flushStores(stores) }()
}

// errWALUnreadable means that the WAL can be written, but that its older records cannot be read.
var errWALUnreadable = errors.New("cannot read the WAL back")

// replay yields the records of the WAL after its genesis record. If it cannot read them, it
// schedules a rewrite from memory, and for a while fails without reading again.
func (d *disk) replay(yield func(record []byte) error) error {
	if _, err := d.wal.Sync(); err != nil {
		return err
	}
	if time.Since(d.unreadableAt) < rereadAfter {
		return errWALUnreadable
	}
	err := d.wal.Replay(func(record []byte) error {
		if record[0] == datadir.RecordGenesis {
			return nil
		}
		return yield(record)
	})
	if err == nil {
		return nil
	}
	d.log.Warn("the WAL is corrupt; rewriting it from memory once every store is flushed", "error", err)
	d.walCorrupt.Store(true)
	d.unreadableAt = time.Now()
	return fmt.Errorf("%w: %w", errWALUnreadable, err)
}

// truncate replaces the WAL by the retained records.
func (d *disk) truncate(retained [][]byte) error {
	before := d.wal.Size()
	for _, s := range d.stores() {
		if n := s.rows.Defragmentations(); n != s.defragmented {
			s.defragmented = n
			d.wal.Shrink()
		}
	}
	if d.walCorrupt.Load() {
		d.wal.Shrink() // a file with a bad sector must not be recycled
	}
	if err := d.wal.Cut(retained); err != nil {
		return d.failed(err)
	}
	if d.walCorrupt.Swap(false) {
		d.walRepairs++
		d.unreadableAt, d.rewritePause = time.Time{}, 0
	}
	d.truncateAt = max(jitter(truncateSize), 2*d.wal.Size())
	d.log.Info("WAL truncated", "bytes_before", before, "bytes_after", d.wal.Size())
	return nil
}

// guard calls do and turns a panic that follows a failed read into the disk's error:
// a machine may panic when a row that it wrote is missing.
func (d *disk) guard(do func() error) (err error) {
	defer func() {
		if failed := d.storeErr(); failed != nil && recover() != nil {
			err = d.failed(failed)
		}
	}()
	return do()
}

// drain waits for the background work. The channel given to start must be closed.
func (d *disk) drain() {
	d.scrubbing.Wait()
	close(d.syncRequests)
	if d.syncing {
		<-d.synced
	}
	if d.flushing {
		<-d.flushed
	}
}

// closeWAL closes the WAL if it is open; clean records that it holds all that the key signed.
func (d *disk) closeWAL(clean bool) (err error) {
	if d.wal != nil {
		err, d.wal = d.wal.Close(clean), nil
	}
	return err
}

// close releases whatever acquire and open got.
func (d *disk) close() (err error) {
	for _, s := range d.stores() { // left open by a panic
		d.closeStore(s, nil)
	}
	d.removing.Wait()
	err = d.closeErr
	if d.cache != nil {
		d.cache.Close()
	}
	if err = errors.Join(err, d.closeWAL(false)); d.lock != nil {
		err = errors.Join(err, d.lock.Close())
	}
	return err
}

// setAside durably renames a subdirectory that the next start must not use.
func (d *disk) setAside(dir, name, aside string) (done bool) {
	name, aside = filepath.Join(dir, name), filepath.Join(dir, aside)
	err := errors.Join(asowner.RemoveAll(aside), asowner.Rename(name, aside), storage.SyncDir(storage.Disk(), dir))
	if err != nil {
		d.log.Error("cannot move corrupt or outdated data aside; remove it before restarting", "dir", name, "error", err)
	}
	return err == nil
}

// failed adds the cause and the operator's next step to an error of the disk.
func (d *disk) failed(err error) error {
	cause, next := "the disk failed, so this process must not vote any more", "replace the disk, or restart the node if the disk is healthy"
	switch {
	case errors.Is(err, storage.ErrFull), errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		cause, next = "out of disk space", "make room on the disk, then restart the node"
	case errors.Is(err, directory.ErrUnapproved):
		cause, next = "cannot use the recovered state", "create the cluster with `tagma restore` or `tagma recover quorum`"
	case errors.Is(err, storage.ErrFormat):
		cause, next = "cannot read this data directory", "use the release that wrote it"
	case errors.Is(err, storage.ErrDamaged):
		cause, next = "data corruption detected", "restart the node to repair it from its peers; if it has none, restore a backup, or list what is lost with `"+
			shell.Line("tagma", "recover", "quorum", "--accept-damage", "--from", d.dir)+"`"
	case errors.Is(err, syscall.EROFS):
		cause, next = "the file system is read-only", "mount it read-write, and check the kernel log for disk errors"
	case errors.Is(err, fs.ErrPermission):
		cause, next = "no permission to use the data directory", "run the node as the user who owns the directory and its files"
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		cause, next = "out of file descriptors", "raise the limit (ulimit -n), then restart the node"
	case errors.Is(err, syscall.ENOLCK):
		cause, next = "the file system does not support locks", "move the data directory to a local disk"
	}
	return fmt.Errorf("%s: %s: %w; %s", d.dir, cause, err, next)
}

// openFailed is like failed, for opening the directory, where most errors are not the disk's.
func (d *disk) openFailed(err error) error {
	var errno syscall.Errno
	if errors.Is(err, storage.ErrFormat) || errors.Is(err, storage.ErrFull) || errors.As(err, &errno) && errno != syscall.EAGAIN {
		return d.failed(err)
	}
	return err
}
