package storage

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"github.com/tagma-db/tagma/internal/base/fdlimit"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/machine"
)

// Defaults of PebbleOptions, in bytes.
const (
	DefaultMemTableBytes = 64 << 20
	DefaultCacheBytes    = 64 << 20
)

// ErrDamaged says that the disk changed rows that it held. Their log is not
// touched by that: Salvage keeps what is readable, and the rest can be fetched from others.
var ErrDamaged = errors.New("storage: the store is corrupt")

// damaged makes an error of Pebble that means corruption an ErrDamaged.
func damaged(err error) error {
	if (errors.Is(err, pebble.ErrCorruption) || errors.Is(err, rowstore.ErrCorrupt)) && !errors.Is(err, ErrDamaged) {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return err
}

// PebbleOptions bound the memory of PebbleRows, in bytes. A small store uses less.
type PebbleOptions struct {
	MemTableBytes uint64 // written rows held until a flush; 0: DefaultMemTableBytes
	CacheBytes    int64  // blocks read from disk; 0: DefaultCacheBytes
	Cache         *Cache // shared with other stores; if set, CacheBytes is ignored

	// ShareDescriptors is for a process that also accepts connections. The store then reserves its
	// file descriptors, and shares one limit on open files with the other stores that do.
	ShareDescriptors bool
}

// rowsFormat is Pebble's on-disk version, pinned: a newer Pebble must not
// upgrade a store unasked. layout is ours: what stands under which key.
const (
	rowsFormat = pebble.FormatTableFormatV6
	layout     = 4
	treeLayout = 5 // layout 4 with tree files

	salvagedLayout = 0x80 | treeLayout // a store from Salvage, whose rows an older release would trust
)

// indexBlockBytes is the size of the lower blocks of a table's index. The top block has a key for
// each of them, so with Pebble's 4 KiB, keys of that length would put half of a table into it.
// Larger blocks slow down the reads of a store whose indexes exceed the cache.
const indexBlockBytes = 64 << 10

// baseLevelBytes is large, for fewer levels: each rewrites random keys several times.
const baseLevelBytes = 512 << 20

// Keys of Pebble begin with a byte that says whose they are.
const (
	ownPrefix = 0x00 // ours
	rowPrefix = 0x01 // rows, each under its key
	endPrefix = 0x02 // behind all rows
)

var (
	appliedKey = []byte{ownPrefix, 'a'} // position of the last step, 8 bytes
	layoutKey  = []byte{ownPrefix, 'l'} // layout, 1 byte
	treesKey   = []byte{ownPrefix, 't'} // table of the tree files
)

// PebbleRows is a Store on Pebble without its write-ahead log: the node log
// is that. Pebble writes its memory tables to disk in order and whole batches
// only, so what a crash leaves is a prefix of the steps.
type PebbleRows struct {
	fsys    FS
	dir     string
	db      *pebble.DB
	cache   *pebble.Cache
	batch   *pebble.Batch // the step being built; indexed
	applied atomic.Uint64
	key     []byte // scratch
	values  arena  // of reads since the last write
	trees   treeFiles
	growth  growth
	needs   needsMeter

	scrubbedTables, scrubbedTrees fileScrub

	compaction   compaction
	garbage      garbageCollector
	guard        *compactionGuard
	backpressure backpressure

	failed chan struct{} // closed with the first error
	once   sync.Once
	err    error // set before failed is closed

	descriptors *fdlimit.Account // see PebbleOptions.ShareDescriptors
}

// OpenPebble opens the rows in dir, or makes an empty store there. On the way
// it syncs every file of dir and drops the manifest from the page cache, so that the
// store shows what the disk has. The errors are those of the disk, and a
// store of another format.
func OpenPebble(fsys FS, dir string, o PebbleOptions) (*PebbleRows, error) {
	if o.MemTableBytes == 0 {
		o.MemTableBytes = DefaultMemTableBytes
	}
	if o.CacheBytes == 0 {
		o.CacheBytes = DefaultCacheBytes
	}
	if err := CheckPebbleFormat(fsys, dir); err != nil {
		return nil, err
	}
	if err := makeDir(fsys, dir); err != nil {
		return nil, err
	}
	if err := dropNeedless(fsys, dir); err != nil {
		return nil, err
	}
	if err := readBack(fsys, dir); err != nil {
		return nil, err
	}
	if err := checkManifest(fsys, dir); err != nil {
		return nil, err
	}
	if o.Cache == nil {
		o.Cache = NewCache(o.CacheBytes, o.CacheBytes/2)
		defer o.Cache.Close() // Pebble holds its own reference
	}
	r := &PebbleRows{fsys: fsys, dir: dir, failed: make(chan struct{}), cache: o.Cache.blocks, guard: newCompactionGuard()}
	r.needs.stale = make(chan struct{}, 1)
	r.backpressure.step = int64(o.MemTableBytes) / 4 * 7 // with their overhead, two full memtables would begin a third
	r.trees = treeFiles{fsys: gate{fsys, r}, dir: dir, cache: o.Cache, pool: &filePool{limit: fdlimit.Process.Tables}}
	r.descriptors = fdlimit.Process.Account(nil)
	if o.ShareDescriptors {
		r.trees.pool = sharedFiles
		r.descriptors.Reserve(storeFiles)
	}
	err := r.create(fsys, dir, o)
	if err == nil {
		r.db, err = pebble.Open(dir, r.options(fsys, o))
	}
	if err != nil {
		r.descriptors.Reserve(0)
		return nil, fmt.Errorf("storage: store: %w", cmp.Or(r.Err(), unreadable(err)))
	}
	o.Cache.grow(1, 0)
	r.batch = r.db.NewIndexedBatch()
	if err = r.checkFormat(); err == nil {
		table, _ := r.get(r.db, treesKey, nil)
		if err = r.Err(); err == nil {
			err = r.trees.open(table)
		}
	}
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	r.growth.limit.Store(int64(o.MemTableBytes))
	r.measure()
	r.needs.ended.Go(func() { r.needs.run(r, o.Cache) })
	r.garbage.start(r)
	return r, nil
}

// create makes an empty store if there is none, and closes it. With the first flush Pebble
// would add to the manifest that it makes here, and a power loss could tear that off; for a
// store that was there when it was opened it makes a new one, as checkManifest expects.
func (r *PebbleRows) create(fsys FS, dir string, o PebbleOptions) error {
	if have, err := pebble.Peek(dir, fsys); err != nil || have.Exists {
		return nil // pebble.Open says more
	}
	db, err := pebble.Open(dir, r.options(fsys, o))
	if err != nil {
		return err
	}
	if err := cmp.Or(db.Close(), r.Err()); err != nil {
		return err
	}
	return dropNeedless(fsys, dir)
}

// unreadable classifies a failure to read Pebble's files: unless the operating system
// refused, they are corrupt. Pebble's own errors say so for only some files.
func unreadable(err error) error {
	var errno syscall.Errno
	if errors.As(err, &errno) && errno != syscall.ENOENT && !badSector(err) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrDamaged, err)
}

// badSector reports whether a read has failed because the disk or the file system has lost the data.
func badSector(err error) bool { return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EBADMSG) }

func (r *PebbleRows) options(fsys FS, o PebbleOptions) *pebble.Options {
	options := &pebble.Options{
		FS:                 &gate{fsys, r}, // an ingestion compares it with ==, which fsys need not allow
		Cache:              r.cache,
		DisableWAL:         true,
		FormatMajorVersion: rowsFormat,
		MemTableSize:       o.MemTableBytes,
		// Whoever commits must not wait for seconds until the disk has caught up: votes do.
		L0StopWritesThreshold:       neverStall, // see awaitMerges
		L0CompactionThreshold:       32,         // a flush spans all keys, and so does what it is merged into
		MemTableStopWritesThreshold: neverStall,
		LBaseMaxBytes:               baseLevelBytes,
		MaxOpenFiles:                max(fdlimit.Process.Tables(), 1000), // readers of tables; filePool bounds their descriptors
		MaxManifestFileSize:         4 << 20,                             // a start replays it; Pebble allows more in proportion to the tables
		Logger:                      rowsLogger{r},
		EventListener: &pebble.EventListener{
			// Pebble would try again: after a failed sync nobody may.
			BackgroundError: r.fail,
			DataCorruption:  func(info pebble.DataCorruptionInfo) { r.fail(errors.Join(ErrDamaged, info.Details)) },
			FlushEnd:        func(pebble.FlushInfo) { r.needs.tablesChanged() },
			CompactionEnd:   func(pebble.CompactionInfo) { r.needs.tablesChanged() },
			TableIngested:   func(pebble.TableIngestInfo) { r.needs.tablesChanged() },
		},
	}
	options.Levels[0].FilterPolicy = bloom.FilterPolicy(10)                    // and of those below
	options.Levels[len(options.Levels)-1].FilterPolicy = pebble.NoFilterPolicy // no read would ask it
	options.Levels[0].IndexBlockSize = indexBlockBytes
	options.TargetFileSizes[0] = 8 << 20
	// Pebble merges a table at once if this share of it is tombstones. The default of a tenth is for
	// scans, which use the trees here, and short-lived rows such as locks reach it in every flush.
	options.Experimental.TombstoneDenseCompactionThreshold = 0.5
	r.scheduleMerges(options)
	options.EnsureDefaults()
	return options
}

// checkFormat refuses stores of other formats and marks a new one.
func (r *PebbleRows) checkFormat() error {
	mark, ok := r.get(r.db, layoutKey, &r.values)
	if !ok && r.Err() == nil {
		r.check(r.db.Set(layoutKey, []byte{layout}, pebble.NoSync))
		return r.Err()
	}
	if ok && (len(mark) != 1 || mark[0] != layout && mark[0] != treeLayout && mark[0] != salvagedLayout) {
		return fmt.Errorf("%w: %s has layout %x, and this build uses %d", ErrFormat, r.dir, mark, treeLayout)
	}
	if at, ok := r.get(r.db, appliedKey, &r.values); ok && len(at) == 8 {
		r.applied.Store(binary.BigEndian.Uint64(at))
	}
	return r.Err()
}

// fail makes err the store's error unless it has one.
func (r *PebbleRows) fail(err error) {
	r.once.Do(func() {
		r.err = fmt.Errorf("storage: store: %w", damaged(err))
		close(r.failed)
	})
}

func (r *PebbleRows) check(err error) {
	if err != nil {
		r.fail(err)
	}
}

// Err implements Store.
func (r *PebbleRows) Err() error {
	select {
	case <-r.failed:
		return r.err
	default:
		return nil
	}
}

// rowKey is Pebble's key of a row, valid until the next call.
func (r *PebbleRows) rowKey(key []byte) []byte {
	r.key = append(append(r.key[:0], rowPrefix), key...)
	return r.key
}

// Set implements machine.Rows.
func (r *PebbleRows) Set(key, value []byte) {
	r.values.reset()
	r.check(r.batch.Set(r.rowKey(key), value, nil))
}

// Add implements machine.Rows.
func (r *PebbleRows) Add(key, value []byte) { r.Set(key, value) }

// Delete implements machine.Rows.
func (r *PebbleRows) Delete(key []byte) {
	r.values.reset()
	r.check(r.batch.Delete(r.rowKey(key), nil))
}

// Get implements machine.Rows.
func (r *PebbleRows) Get(key []byte) (value []byte, ok bool) {
	return r.get(r.latest(), r.rowKey(key), &r.values)
}

// latest shows all writes. Without the batch's index it is several times faster.
func (r *PebbleRows) latest() pebble.Reader {
	if r.batch.Empty() {
		return r.db
	}
	return r.batch
}

func (r *PebbleRows) get(from pebble.Reader, key []byte, to *arena) (value []byte, ok bool) {
	if r.Err() != nil {
		return nil, false
	}
	value, closer, err := from.Get(key)
	if err != nil {
		if !errors.Is(err, pebble.ErrNotFound) {
			r.fail(err)
		}
		return nil, false
	}
	value = to.keep(value)
	r.check(closer.Close())
	return value, true
}

// First implements machine.Rows.
func (r *PebbleRows) First(prefix []byte, rest int) (key, value []byte, ok bool) {
	return machine.FirstOf(r, prefix, rest)
}

// Scan implements machine.Rows.
func (r *PebbleRows) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	r.scan(r.latest(), lo, hi, false, yield)
}

// ScanBack implements machine.Rows.
func (r *PebbleRows) ScanBack(lo, hi []byte, yield func(key, value []byte) bool) {
	r.scan(r.latest(), lo, hi, true, yield)
}

func (r *PebbleRows) scan(from pebble.Reader, lo, hi []byte, back bool, yield func(key, value []byte) bool) {
	if r.Err() != nil {
		return
	}
	bounds := &pebble.IterOptions{
		LowerBound: append([]byte{rowPrefix}, lo...),
		UpperBound: []byte{endPrefix},
	}
	if hi != nil {
		bounds.UpperBound = append([]byte{rowPrefix}, hi...)
	}
	it, err := from.NewIter(bounds)
	if err != nil {
		r.fail(err)
		return
	}
	first, next := it.First, it.Next
	if back {
		first, next = it.Last, it.Prev
	}
	defer func() { r.check(it.Close()) }() // also if yield panics: an open one keeps the store from closing
	for ok := first(); ok; ok = next() {
		value, err := it.ValueAndErr()
		if err != nil {
			r.fail(err)
			break
		}
		if !yield(it.Key()[1:], value) {
			break
		}
	}
}

// Commit implements Store.
func (r *PebbleRows) Commit(applied uint64) {
	r.values.reset()
	if r.Err() != nil {
		return
	}
	r.check(r.batch.Set(appliedKey, binary.BigEndian.AppendUint64(r.key[:0], applied), nil))
	size := r.batch.Len()
	r.check(r.batch.Commit(pebble.NoSync))
	r.check(r.batch.Close())
	r.batch = r.db.NewIndexedBatch()
	r.applied.Store(applied)
	r.throttle(size)
}

// Applied implements Store.
func (r *PebbleRows) Applied() uint64 { return r.applied.Load() }

// Flush implements Store. Pebble syncs the new table, its folder and then the
// manifest before it calls a flush done.
func (r *PebbleRows) Flush() (applied uint64, err error) {
	if err := r.Err(); err != nil {
		return 0, err
	}
	applied = r.applied.Load()
	done, err := r.startFlush()
	if err != nil {
		r.fail(err)
		return 0, r.Err()
	}
	select {
	case <-done:
	case <-r.failed: // Pebble tries for ever
	}
	r.trees.syncing.Lock()
	defer r.trees.syncing.Unlock()
	r.reclaim()
	return applied, r.Err()
}

// Snapshot implements Store.
func (r *PebbleRows) Snapshot() machine.Snapshot { return &pebbleReader{r: r, at: r.db.NewSnapshot()} }

// Close implements Store.
func (r *PebbleRows) Close() error {
	defer r.descriptors.Reserve(0)
	r.guard.close()
	r.compaction.stop()
	r.garbage.stop()
	r.needs.ended.Wait()
	r.trees.cache.grow(-1, -r.growth.stored.Swap(0))
	failed := r.Err()
	err := errors.Join(r.batch.Close(), r.db.Close(), r.trees.close())
	if failed != nil {
		return failed
	}
	return err
}

// Peek implements Store.
func (r *PebbleRows) Peek(key []byte) (value []byte, ok bool) {
	return r.get(r.db, append([]byte{rowPrefix}, key...), nil)
}

// pebbleReader is a machine.Snapshot on a snapshot of Pebble.
type pebbleReader struct {
	r      *PebbleRows
	at     *pebble.Snapshot
	values arena // never reset
}

// Get implements machine.Snapshot.
func (s *pebbleReader) Get(key []byte) (value []byte, ok bool) {
	return s.r.get(s.at, append([]byte{rowPrefix}, key...), &s.values)
}

// Scan implements machine.Snapshot.
func (s *pebbleReader) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	s.r.scan(s.at, lo, hi, false, yield)
}

// ScanBack implements machine.Snapshot.
func (s *pebbleReader) ScanBack(lo, hi []byte, yield func(key, value []byte) bool) {
	s.r.scan(s.at, lo, hi, true, yield)
}

// Close implements machine.Snapshot.
func (s *pebbleReader) Close() error { return s.at.Close() }

// rowsLogger keeps Pebble quiet. What Pebble takes for the end of the process
// becomes the store's error, and the caller ends it.
type rowsLogger struct{ r *PebbleRows }

// Infof implements pebble.Logger.
func (rowsLogger) Infof(string, ...any) {}

// Errorf implements pebble.Logger.
func (rowsLogger) Errorf(string, ...any) {}

// Fatalf implements pebble.Logger.
func (l rowsLogger) Fatalf(format string, args ...any) { l.r.fail(fmt.Errorf(format, args...)) }

// arena holds copies of values until its reset. Old chunks are left to those
// who still hold slices of them, so that reading alone needs no bound.
type arena struct{ b []byte }

const arenaChunk = 64 << 10

func (a *arena) reset() { a.b = a.b[:0] }

// keep copies v; a nil arena makes a copy that stands alone.
func (a *arena) keep(v []byte) []byte {
	if a == nil {
		return append(make([]byte, 0, len(v)), v...)
	}
	if len(a.b)+len(v) > cap(a.b) {
		a.b = make([]byte, 0, max(arenaChunk, len(v)))
	}
	at := len(a.b)
	a.b = append(a.b, v...)
	return a.b[at:len(a.b):len(a.b)]
}
