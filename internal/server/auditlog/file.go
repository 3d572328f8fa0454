package auditlog

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// pipeBytes is what a pipe takes as a whole or not at all.
const pipeBytes = 4096

var (
	errNoReader = errors.New("the pipe has no reader")
	errLocked   = errors.New("another node writes to this file; give each node its own")
)

// isTemporary reports whether an error of opening the log may end without a change of the path.
func isTemporary(err error) bool {
	causes := []error{errNoReader, errLocked, os.ErrDeadlineExceeded, syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG, syscall.EIO, syscall.EPIPE}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// file appends whole lines to a regular file, a pipe or a device.
type file struct {
	f       *os.File
	regular bool
	torn    bool  // it was opened with half a line that could not be removed
	size    int64 // up to the end of the last whole line
	partial int   // bytes of the next line that a failed write has left
}

func openFile(path string) (*file, error) {
	info, err := os.Stat(path)
	x, access := &file{regular: err != nil || info.Mode().IsRegular()}, os.O_RDWR
	if !x.regular {
		access = os.O_WRONLY | syscall.O_NONBLOCK
	}
	x.f, err = asowner.OpenFile(path, access|os.O_APPEND|os.O_CREATE, 0o600)
	if errors.Is(err, syscall.ENXIO) && !x.regular && info.Mode()&fs.ModeNamedPipe != 0 {
		return nil, errNoReader
	} else if err != nil {
		return nil, err
	}
	if x.regular {
		if err := x.claim(); err != nil {
			x.close()
			return nil, err
		}
	}
	return x, nil
}

// claim locks a regular file, and removes a torn last line.
func (x *file) claim() error {
	if !files.TryLock(x.f) {
		return errLocked
	}
	info, err := x.f.Stat()
	if err != nil {
		return err
	}
	x.size = info.Size()
	head, tail := make([]byte, min(x.size, maxLine)), make([]byte, min(x.size, maxLine))
	_, errHead := x.f.ReadAt(head, 0)
	_, errTail := x.f.ReadAt(tail, x.size-int64(len(tail)))
	if err := errors.Join(errHead, errTail); err != nil {
		return err
	}
	if !beginsLine(bytes.Trim(head, "\x00\r\n")) && !bytes.Contains(head, []byte(lineStart)) {
		return fmt.Errorf("%s is not an audit log", x.f.Name())
	}
	rest := tail[bytes.LastIndexByte(tail, '\n')+1:]
	x.torn = len(rest) > 0
	if whole := x.size - int64(len(rest)); x.torn && len(rest) < maxLine && beginsLine(bytes.Trim(rest, "\x00")) && x.f.Truncate(whole) == nil {
		x.size, x.torn = whole, false
	}
	_ = storage.SyncDir(storage.Disk(), filepath.Dir(x.f.Name())) // the user need not be allowed to read it
	return nil
}

func beginsLine(b []byte) bool {
	n := min(len(b), len(lineStart))
	return string(b[:n]) == lineStart[:n]
}

// emptied reports whether the file was truncated or deleted.
func (x *file) emptied() bool {
	info, err := x.f.Stat()
	if err != nil || x.regular && (info.Size() < x.size+int64(x.partial) || isDeleted(info)) {
		x.partial = 0
		return true
	}
	return false
}

// renamed reports whether the file's path names another.
func (x *file) renamed() bool {
	info, errOpened := x.f.Stat()
	named, errNamed := os.Stat(x.f.Name())
	return errOpened != nil || errNamed != nil || !os.SameFile(info, named)
}

// write returns the bytes of the lines that it has completed. The next call must begin with the rest.
func (x *file) write(lines []byte) (whole int, err error) {
	done := x.partial
	for done < len(lines) && err == nil {
		piece := lines[done:]
		if !x.regular {
			piece = piece[:min(len(piece), pipeBytes)]
			if end := bytes.LastIndexByte(piece, '\n'); end >= 0 {
				piece = piece[:end+1]
			}
			_ = x.f.SetWriteDeadline(time.Now().Add(time.Second)) // a device may have none
		}
		var n int
		n, err = x.f.Write(piece)
		done += n
	}
	whole = bytes.LastIndexByte(lines[:done], '\n') + 1
	x.size, x.partial = x.size+int64(whole), done-whole
	return whole, err
}

func (x *file) sync() error {
	if !x.regular {
		return nil
	}
	return x.f.Sync()
}

func (x *file) close() {
	if x.regular && x.partial > 0 {
		_ = x.f.Truncate(x.size) // readers skip a torn line, which is written again
	}
	_ = x.f.Close() // the sync before it reports errors
}
