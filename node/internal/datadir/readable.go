package datadir

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"syscall"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// CopyReadable is CopyDir for files with checksums on a disk with bad sectors. It writes zeros
// for the blocks that it cannot read, and returns their number.
func CopyReadable(to, from string) (unreadable int, err error) {
	if _, err := os.Stat(from); errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	disk := &readableFS{FS: asowner.DirFS(from)}
	err = asowner.CopyFS(to, disk)
	return disk.unreadable, err
}

// readableFS shows zeros in place of unreadable blocks, and counts those.
type readableFS struct {
	fs.FS
	unreadable int
}

// Open implements fs.FS.
func (d *readableFS) Open(name string) (fs.File, error) {
	file, err := d.FS.Open(name)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	if content, ok := file.(io.ReaderAt); ok && !info.IsDir() {
		return &readableFile{File: file, disk: d, content: content, size: info.Size()}, nil
	}
	return file, nil
}

type readableFile struct {
	fs.File
	disk     *readableFS
	content  io.ReaderAt
	at, size int64
}

// Read implements fs.File.
func (f *readableFile) Read(p []byte) (int, error) {
	bad := func(err error) bool {
		return f.at < f.size && (errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EBADMSG))
	}
	n, err := f.content.ReadAt(p, f.at)
	if bad(err) {
		p = p[:min(int64(len(p)), storage.BlockSize-f.at%storage.BlockSize, f.size-f.at)]
		n, err = f.content.ReadAt(p, f.at)
	}
	if bad(err) {
		clear(p)
		n, err = len(p), nil
		f.disk.unreadable++
	}
	f.at += int64(n)
	return n, err
}
