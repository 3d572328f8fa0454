package files

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/failpoint"
)

// ReadBounded reads a file, and refuses one of more than limit bytes.
func ReadBounded(path string, limit int64) ([]byte, error) {
	raw, _, err := readAndStat(path, limit)
	return raw, err
}

// readAndStat also describes the file that it has read, whatever has its name by now.
func readAndStat(path string, limit int64) ([]byte, fs.FileInfo, error) {
	f, err := asowner.Open(path)
	if err != nil {
		return nil, nil, err
	}
	info, errStat := f.Stat()
	raw, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err = errors.Join(err, errStat, f.Close()); err == nil && int64(len(raw)) > limit {
		err = advice.Refuse("restore the original file", "%s: larger than %d bytes", path, limit)
	}
	return raw, info, err
}

// ReplaceFile writes a file atomically and durably.
func ReplaceFile(path string, content []byte, mode fs.FileMode) error {
	f, err := asowner.CreateTemp(filepath.Dir(path), filepath.Base(path)+".")
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err == nil {
		err = f.Chmod(mode)
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close(), failpoint.Write(path)); err == nil {
		err = asowner.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, asowner.Remove(f.Name()))
	}
	return syncDir(filepath.Dir(path))
}

func syncDir(path string) error {
	if runtime.GOOS == "windows" {
		return nil // directories cannot be synced there
	}
	dir, err := asowner.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close(), failpoint.Write(path))
}

// WriteFile creates a file atomically and durably. It fails if the file exists.
func WriteFile(path string, content []byte, mode fs.FileMode) error {
	if _, err := os.Lstat(path); err == nil {
		return &fs.PathError{Op: "create", Path: path, Err: fs.ErrExist}
	}
	return ReplaceFile(path, content, mode)
}

// Exists reports whether dir has an entry of this name.
func Exists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}
