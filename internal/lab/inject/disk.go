package inject

import (
	"cmp"
	"context"
	"fmt"
	"os"

	"github.com/tagma-db/tagma/internal/lab/launch"
)

// FullBytes is the free space of a full disk. Nodes refuse writes below 128 MiB, and release
// their reserve below 64 MiB.
const FullBytes = 100 << 20

// RoomyBytes is the size of a disk that no campaign fills by writing.
const RoomyBytes = 8 << 30

// Disk is a tmpfs that nodes share. It fills by shrinking.
type Disk struct {
	dir   string
	bytes int64 // unless it is filled
}

// Mount puts a disk on an empty directory. It needs root or [Isolate].
func Mount(dir string, bytes int64) (*Disk, error) {
	d := &Disk{dir, bytes}
	if err := d.mount(); err != nil {
		return nil, fmt.Errorf("cannot mount a tmpfs: %w", err)
	}
	return d, nil
}

// Fill leaves only so many bytes free.
func (d *Disk) Fill(free int64) error {
	used, err := d.usedBytes()
	if err != nil {
		return err
	}
	return d.resize(used + free)
}

// Enlarge undoes Fill.
func (d *Disk) Enlarge() error { return d.resize(d.bytes) }

// Unmount removes the disk. With keep, it leaves a copy of the files in its place.
func (d *Disk) Unmount(keep bool) error {
	if !keep {
		return d.detach()
	}
	kept := d.dir + "-kept"
	return cmp.Or(launch.Run(context.Background(), "cp", "-a", d.dir, kept), d.detach(), os.Remove(d.dir), os.Rename(kept, d.dir))
}
