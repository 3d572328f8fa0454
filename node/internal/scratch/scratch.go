package scratch

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// A scratch directory has a lock, which its process holds, and then gets the working directory.
const (
	scratchLock = "lock"
	scratchWork = "work"
)

// mkdirTemp is replaced in tests.
var mkdirTemp = asowner.MkdirTemp

// With calls use with a temporary directory near path, on its file system. It first
// removes what killed processes have left there, which may hold keys and much data.
func With(path string, use func(work string) error) error {
	parent := filepath.Dir(filepath.Clean(path))
	if files.IsEmptyVolume(path) {
		parent = path
	}
	return ExplainFull(within(parent, use), parent) // a full disk may not even take a directory
}

func within(parent string, use func(work string) error) error {
	if err := asowner.MkdirAll(parent, 0o755); err != nil {
		return err
	}
	resolved, err := canonical(parent) // within one process, locks are told apart by name
	if err != nil {
		return err
	}
	RemoveAbandoned(resolved)
	scratch, err := mkdirTemp(parent, files.ScratchPrefix) // the resolved path would hide another user's link
	if err != nil {
		return err
	}
	parent, scratch = resolved, filepath.Join(resolved, filepath.Base(scratch))
	if lock, err := storage.Disk().Lock(filepath.Join(scratch, scratchLock)); err == nil {
		defer func() { _ = lock.Close(); _ = asowner.RemoveAll(scratch) }() // some systems cannot remove an open file
	} else {
		defer func() { _ = asowner.RemoveAll(scratch) }() // without locks, nobody else removes it either
	}
	work := filepath.Join(scratch, scratchWork)
	if err := asowner.Mkdir(work, 0o700); err != nil {
		return err
	}
	return errors.Join(ExplainFull(use(work), parent), asowner.RemoveAll(work))
}

// ExplainFull replaces an error that comes from a lack of space in a directory. It may blame
// the data that was being copied, and name files that are gone.
func ExplainFull(err error, dir string) error {
	for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG} {
		if errors.Is(err, errno) {
			return advice.Refuse("free some space or use another disk, and repeat the command", "cannot write in %s: %w (%v)", dir, storage.ErrFull, errno)
		}
	}
	return err
}

func canonical(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(dir)
}

// RemoveAbandoned removes what killed processes have left in a directory. It ignores errors:
// it must not fail a command for another one's files.
func RemoveAbandoned(parent string) {
	parent, _ = canonical(parent)
	entries, _ := os.ReadDir(parent)
	for _, e := range entries {
		if !e.IsDir() || !strings.HasPrefix(e.Name(), files.ScratchPrefix) {
			continue
		}
		scratch := filepath.Join(parent, e.Name())
		if _, err := os.Stat(filepath.Join(scratch, scratchWork)); err != nil {
			continue // its process may be about to lock it
		}
		if !hasOwnLock(scratch) {
			continue
		}
		if lock, err := storage.Disk().Lock(filepath.Join(scratch, scratchLock)); err == nil {
			_ = asowner.RemoveAll(filepath.Join(scratch, scratchWork)) // first, because nobody removes it once the lock is gone
			_ = lock.Close()
			_ = asowner.RemoveAll(scratch)
		}
	}
}

// hasOwnLock reports whether it is safe to take a scratch directory's lock. In a shared
// directory, another user could make it a link to any other file.
func hasOwnLock(scratch string) bool {
	dir, errDir := os.Lstat(scratch)
	lock, errLock := os.Lstat(filepath.Join(scratch, scratchLock))
	return errDir == nil && errLock == nil && dir.IsDir() && files.IsOwn(dir) && lock.Mode().IsRegular()
}
