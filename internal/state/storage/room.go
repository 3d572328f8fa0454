package storage

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Bounds of a Room, in bytes.
const (
	reserveBytes = 64 << 20         // of the reserve: a new log segment always finds room
	leastBytes   = 2 * reserveBytes // free below which a small disk is full
	lastBytes    = 32 << 20         // free below which nothing more may be written
	fullShare    = 20               // a larger disk is full when less than one part of so many is free
)

// ErrFull says that the reserve is used up.
var ErrFull = errors.New("the disk is full")

// Room watches the space that a data folder has left. While there is enough it
// holds a file in reserve, which goes when the space runs out, so that whoever
// must write on (votes, checkpoints, what others order) can for a while.
type Room struct {
	fsys FS
	name string // of the reserve
	full bool
	held bool
	left int64 // see Left; -1: unknown
}

// NewRoom watches the file system of a folder; the reserve stands in it.
func NewRoom(fsys FS, dir string) (*Room, error) {
	r := &Room{fsys: fsys, name: fsys.PathJoin(dir, "reserve"), left: -1}
	info, err := fsys.Stat(r.name)
	if r.held = err == nil && allocated(info) >= reserveBytes; err == nil && !r.held {
		err = fsys.Remove(r.name) // a copy of the file does not have its space
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("storage: disk reserve: %w", err)
	}
	return r, nil
}

// Look reports whether the disk is full, so that nothing should be taken in that
// needs room. The error is ErrFull when it is time to stop, or the disk's.
func (r *Room) Look() (full bool, err error) {
	usage, err := r.fsys.GetDiskUsage(r.fsys.PathDir(r.name))
	if err != nil {
		return r.full, fmt.Errorf("storage: free space: %w", err)
	}
	if usage.TotalBytes == 0 { // some FUSE and network file systems report no size
		return false, nil
	}
	free, low := usage.AvailBytes, max(usage.TotalBytes/fullShare, leastBytes)
	r.left = int64(free - min(free, low))
	if r.full = free < low || r.full && free < low+low/4; r.held && free < reserveBytes {
		if err := r.fsys.Remove(r.name); err != nil {
			return r.full, fmt.Errorf("storage: disk reserve: %w", err)
		}
		r.held = false
		free += reserveBytes
	}
	if !r.held && free < lastBytes {
		return true, fmt.Errorf("%w: %d MiB are free", ErrFull, free>>20)
	}
	if !r.held && free >= low+low/4+reserveBytes {
		return r.full, r.hold()
	}
	return r.full, nil
}

// Left returns how many more bytes the disk took at the last Look before it would be full, if that is known.
func (r *Room) Left() (bytes int64, known bool) {
	if r.full {
		return 0, true
	}
	return max(r.left, 0), r.left >= 0
}

func (r *Room) hold() error {
	f, err := r.fsys.Create(r.name, vfs.WriteCategoryUnspecified)
	if err == nil {
		err = errors.Join(allocate(f, reserveBytes), f.Close())
	}
	if err != nil {
		return fmt.Errorf("storage: disk reserve: %w", err)
	}
	r.held = true
	return nil
}

// allocate makes an empty file occupy size bytes of the disk. Where preallocation fails
// or does nothing it writes them, as random bytes that no file system can compress.
func allocate(f vfs.File, size int64) error {
	if f.Preallocate(0, size) == nil {
		if info, err := f.Stat(); err != nil || allocated(info) >= size {
			return err
		}
	}
	if _, err := io.CopyN(f, rand.Reader, size); err != nil {
		return err
	}
	return f.Sync()
}
