package storage

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"iter"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// segment is one file of the log: records from position first on, all of one
// boot, up to the first position of the next segment.
type segment struct {
	number uint64 // names the file; rises
	first  uint64
	boot   uint64
	used   int64 // bytes written to it; known to the running process only
}

// manifest says which segments are the log. It is replaced as a whole, and
// only after what it names is synced: the one commit point of a start, a new
// segment and a Cut. Big-endian:
//
//	magic 8 | salt 8 | boot 8 | durable 8 | count 2 | count × (number 8, first 8, boot 8) | CRC-32C 4
type manifest struct {
	salt     uint64
	boot     uint64
	durable  uint64    // everything up to it was synced before this was written
	segments []segment // at most maxSegments, by number and by first position
}

const (
	manifestName = "manifest"
	manifestTemp = "manifest.new"
	segmentName  = "%016x.segment"
	spareName    = "%016x.spare"

	// An outdated copy of the manifest would describe a shorter log. Releases that do not update
	// the copy delete every *.spare before they change the log, so these names must keep that suffix.
	manifestCopy     = "manifest.spare"
	manifestCopyTemp = "manifest.new.spare"

	maxSegments = 1<<16 - 1
	entrySize   = 3 * 8

	// A log keeps as many spare segments as fit in spareBytes, within these bounds.
	minSpares, maxSpares = 2, 8
	spareBytes           = 128 << 20
)

var manifestMagic = [8]byte{'T', 'G', 'M', 'L', 'O', 'G', 0, 1}

func (m manifest) encode() []byte {
	w := wire.Writer{}
	w.Raw(manifestMagic[:])
	w.U64(m.salt)
	w.U64(m.boot)
	w.U64(m.durable)
	w.U16(uint16(len(m.segments)))
	for _, s := range m.segments {
		w.U64(s.number)
		w.U64(s.first)
		w.U64(s.boot)
	}
	w.U32(crc32.Checksum(w.B, castagnoli))
	return w.B
}

// decodeManifest is strict: any flaw makes it wire.ErrMalformed.
func decodeManifest(b []byte) (m manifest, err error) {
	r := wire.NewReader(b)
	magic := r.Raw(len(manifestMagic))
	m.salt, m.boot, m.durable = r.U64(), r.U64(), r.U64()
	m.segments = make([]segment, r.Count(maxSegments, entrySize))
	var last segment
	for i := range m.segments {
		s := segment{number: r.U64(), first: r.U64(), boot: r.U64()}
		if s.number <= last.number || s.first <= last.first && i > 0 || s.boot < last.boot || s.boot > m.boot {
			r.Fail()
		}
		m.segments[i], last = s, s
	}
	sum := crc32.Checksum(b[:len(b)-r.Left()], castagnoli)
	if string(magic) != string(manifestMagic[:]) || r.U32() != sum || last.number == 0 || m.durable+1 < last.first {
		r.Fail()
	}
	return m, r.Done()
}

// begin makes a new segment of the stripes in body, which take used bytes and the positions
// first to last, and makes keep and it the log. It is the one way a log
// changes shape: a start, a roll and a Cut differ in body and keep alone.
// When it returns, everything up to last is durable and all other segments
// are recycled or removed. A crash before leaves the log as it was (L2).
func (l *Log) begin(first, last uint64, used int, body iter.Seq2[[]byte, stripe], keep []segment) error {
	shrink := keep == nil && l.shrink.Swap(false)
	for len(keep) > 0 && keep[len(keep)-1].first >= first {
		keep = keep[:len(keep)-1] // empty, or replaced as a whole
	}
	if len(keep) >= maxSegments {
		return errors.New("storage: too many WAL segments; truncate the WAL")
	}
	next := segment{number: l.number + 1, first: first, boot: l.boot, used: int64(used)}
	size := max(l.o.SegmentBytes, next.used)
	if shrink {
		size = next.used + l.stride()
	}
	f, err := l.newFile(next.number, size)
	if err != nil {
		return fmt.Errorf("storage: new WAL segment: %w", err)
	}
	l.number = next.number
	if err = l.writeStripes(f, body); err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = SyncDir(l.o.FS, l.o.Dir)
	}
	segments := append(keep[:len(keep):len(keep)], next)
	if err == nil {
		err = l.writeManifest(manifest{salt: l.salt, boot: l.boot, durable: last, segments: segments})
	}
	if err != nil {
		return fmt.Errorf("storage: new WAL segment: %w", errors.Join(err, f.Close()))
	}
	direct(f.Fd(), true)
	old, oldFile := l.segments, l.file
	l.segments, l.file, l.capacity = segments, f, size
	if oldFile != nil {
		if err := oldFile.Close(); err != nil {
			return fmt.Errorf("storage: WAL segment: %w", err)
		}
	}
	l.size.Store(0)
	for _, s := range segments {
		l.size.Add(s.used)
	}
	l.durable.Store(last)
	if err := l.recycle(old[min(len(keep), len(old)):]); err != nil || !shrink {
		return err
	}
	return l.removeSpares()
}

// writeStripes writes the first stripes of a segment.
func (l *Log) writeStripes(f vfs.File, body iter.Seq2[[]byte, stripe]) error {
	l.previous = l.previous[:0]
	var at int64
	for records, s := range body {
		n, err := f.WriteAt(l.blocks(records, s), at)
		if err != nil {
			return err
		}
		at += int64(n)
	}
	return nil
}

// newFile opens the file of a new segment: a spare one, whose blocks are
// written already so that a sync changes no metadata, or a fresh one. The
// bytes left in a spare are no danger: their positions lie before the
// segment's first, or their boot number is an older one.
func (l *Log) newFile(number uint64, size int64) (vfs.File, error) {
	name := l.path(segmentName, number)
	if n := len(l.spares); n > 0 && size == l.o.SegmentBytes {
		spare := l.path(spareName, l.spares[n-1])
		l.spares = l.spares[:n-1]
		return l.o.FS.ReuseForWrite(spare, name, vfs.WriteCategoryUnspecified)
	}
	if err := l.o.FS.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	f, err := l.o.FS.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	if err := f.Preallocate(0, size); errors.Is(err, syscall.ENOSPC) { // others: it is a hint
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func (l *Log) writeManifest(m manifest) error {
	err := l.replaceManifest(manifestTemp, manifestName, m)
	if err == nil && l.o.Repairable {
		err = l.replaceManifest(manifestCopyTemp, manifestCopy, m)
	}
	if err != nil {
		return err
	}
	return SyncDir(l.o.FS, l.o.Dir)
}

func (l *Log) replaceManifest(temp, name string, m manifest) error {
	temp, name = l.o.FS.PathJoin(l.o.Dir, temp), l.o.FS.PathJoin(l.o.Dir, name)
	f, err := l.o.FS.Create(temp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	content := m.encode()
	// A file system puts small files side by side, where one bad page would take both copies.
	_ = f.Preallocate(0, int64(len(content)+pageBytes)) // not all can do it
	_, err = f.Write(content)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return l.o.FS.Rename(temp, name)
}

// recycle keeps a few files of segments that left the log as spares, and
// removes the others.
func (l *Log) recycle(gone []segment) error {
	spares := int(min(max(spareBytes/l.o.SegmentBytes, minSpares), maxSpares))
	for _, s := range gone {
		name := l.path(segmentName, s.number)
		info, err := l.o.FS.Stat(name)
		if err == nil {
			if len(l.spares) < spares && info.Size() >= l.o.SegmentBytes/2 && info.Size() <= l.o.SegmentBytes {
				l.spares = append(l.spares, s.number)
				err = l.o.FS.Rename(name, l.path(spareName, s.number))
			} else {
				err = l.o.FS.Remove(name)
			}
		}
		if err != nil {
			return fmt.Errorf("storage: old WAL segment: %w", err)
		}
	}
	return nil
}

func (l *Log) path(format string, number uint64) string {
	return l.o.FS.PathJoin(l.o.Dir, fmt.Sprintf(format, number))
}
