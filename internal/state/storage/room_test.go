package storage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// smallDisk is a file system with little room.
type smallDisk struct {
	FS
	free, total uint64
}

func (d *smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.free, TotalBytes: d.total}, nil
}

// TestRoom fills a disk and empties it again.
func TestRoom(t *testing.T) {
	const mib = 1 << 20
	for _, total := range []uint64{1000 * mib, 100_000 * mib} {
		d := &smallDisk{FS: Disk(), total: total}
		dir := t.TempDir()
		low := max(total/20, 128*mib)
		for i, step := range []struct {
			free       uint64
			full, held bool
			err        error
		}{
			{total, false, true, nil},
			{low, false, true, nil},
			{low - 1, true, true, nil},
			{low + mib, true, true, nil}, // not at the first byte
			{64 * mib, true, true, nil},
			{63 * mib, true, false, nil}, // the reserve goes
			{40 * mib, true, false, nil},
			{31 * mib, true, false, ErrFull},
			{low + low/4, false, false, nil},
			{low + low/4 + 64*mib, false, true, nil},
		} {
			r, err := NewRoom(d, dir) // a start finds the reserve
			if err != nil {
				t.Fatal(err)
			}
			r.full = i > 2 && i < 8
			d.free = step.free
			full, err := r.Look()
			if full != step.full || r.held != step.held || !errors.Is(err, step.err) {
				t.Fatalf("%d MiB of %d free: full %v, reserve %v, %v", step.free/mib, total/mib, full, r.held, err)
			}
		}
	}
}

// A crash can leave a part of the reserve, and a copied folder a sparse file. A full disk gets their space back.
func TestIncompleteReserveIsGivenUp(t *testing.T) {
	for _, length := range []int64{BlockSize, reserveBytes} {
		dir := t.TempDir()
		name := filepath.Join(dir, "reserve")
		must(t, errors.Join(os.WriteFile(name, make([]byte, BlockSize), 0o600), os.Truncate(name, length)))
		r, err := NewRoom(&smallDisk{FS: Disk(), total: 1 << 30, free: lastBytes - 1}, dir)
		must(t, err)
		if _, err := r.Look(); !errors.Is(err, ErrFull) {
			t.Errorf("a file of %d bytes counts as the reserve: %v", length, err)
		}
		if _, err := os.Stat(name); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("a file of %d bytes stays: %v", length, err)
		}
	}
}
