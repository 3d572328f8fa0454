package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

type fileKind int

const (
	otherFile fileKind = iota // which includes etcd's database
	walFile
	tableFile // of Pebble
	treeFile
	fileKinds
)

// bytesByKind has a number of bytes for each fileKind.
type bytesByKind [fileKinds]float64

func (b bytesByKind) sum() (sum float64) {
	for _, n := range b {
		sum += n
	}
	return sum
}

// dataFile is a file of a running server.
type dataFile struct {
	path            string
	size, diskBytes int64
}

func (f dataFile) kind() fileKind {
	switch filepath.Ext(f.path) {
	case ".segment", ".spare", ".wal", ".log":
		return walFile
	case ".sst", ".blob":
		return tableFile
	case ".tree":
		return treeFile
	}
	return otherFile
}

// eachFile visits the files below dir, except those that their server deletes meanwhile.
func eachFile(dir string, visit func(dataFile) error) error {
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var stat syscall.Stat_t
			if err = syscall.Stat(path, &stat); err == nil {
				err = visit(dataFile{path, stat.Size, stat.Blocks * 512})
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

func freeBytes(dir string) (float64, error) {
	var stat syscall.Statfs_t
	err := syscall.Statfs(dir, &stat)
	return float64(stat.Bavail) * float64(stat.Bsize), err
}

// evict drops the file from the page cache.
func (f dataFile) evict() error {
	file, err := os.Open(f.path)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED), file.Close())
}

// cachedBytes returns how much the page cache has of the files below dir, up to their earlier sizes. It needs Linux 6.5.
func cachedBytes(dir string, sizes map[string]int64) (cached bytesByKind, err error) {
	err = eachFile(dir, func(f dataFile) error {
		if sizes[f.path] == 0 {
			return nil
		}
		file, err := os.Open(f.path)
		if err != nil {
			return err
		}
		var stat unix.Cachestat_t
		err = unix.Cachestat(uint(file.Fd()), &unix.CachestatRange{Len: uint64(sizes[f.path])}, &stat, 0)
		cached[f.kind()] += float64(stat.Cache) * float64(os.Getpagesize())
		return errors.Join(err, file.Close())
	})
	return cached, err
}
