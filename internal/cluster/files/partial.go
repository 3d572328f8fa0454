package files

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/failpoint"
)

// PartialSuffix ends the name of a file that is still being written.
const PartialSuffix = ".part"

// Partial is a file that takes long to write, and gets its name only when it is complete.
//
// Until then it is called NAME.part, and its writer holds a lock on it. The system releases
// that lock when the writer dies, so the next command can tell what a killed one has left, which
// it replaces, from the file of one that still runs. Only the holder of the lock renames or
// removes the file.
type Partial struct {
	*os.File
	path string
	done bool // the name NAME.part is no longer this file's
}

// CreatePartial starts a private file that Commit will put at path. The caller must call Discard.
func CreatePartial(path string) (*Partial, error) { return createPartial(path, 0o600) }

func createPartial(path string, mode fs.FileMode) (*Partial, error) {
	name := path + PartialSuffix
	if left, err := claim(name, 0, mode); err == nil {
		if err := errors.Join(asowner.Remove(name), left.Close()); err != nil {
			return nil, err
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, explainClaim(path, err)
	}
	f, err := claim(name, os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return nil, explainClaim(path, err)
	}
	return &Partial{File: f, path: path}, nil
}

var errClaimed = errors.New("locked")

// claim opens and locks a file that still has its name afterwards.
func claim(name string, flag int, mode fs.FileMode) (*os.File, error) {
	if info, err := os.Lstat(name); err == nil && !info.Mode().IsRegular() {
		return nil, advice.Refuse("remove it, or name another file", "%s is in the way, and is not a regular file", name)
	}
	f, err := asowner.OpenFile(name, os.O_RDWR|flag, mode)
	if err != nil {
		return nil, err
	}
	locked := TryLock(f)
	opened, errOpened := f.Stat()
	named, errNamed := os.Lstat(name)
	if !locked || errOpened != nil || errNamed != nil || !os.SameFile(opened, named) {
		return nil, errors.Join(errClaimed, f.Close())
	}
	return f, nil
}

func explainClaim(path string, err error) error {
	if errors.Is(err, errClaimed) || errors.Is(err, fs.ErrExist) {
		return advice.Refuse("wait until it has ended, or choose another name", "another command is writing %s", path)
	}
	return err
}

// Commit durably gives the file its name, in place of any other file. It leaves the file open.
func (p *Partial) Commit() error {
	if err := errors.Join(p.Sync(), failpoint.Write(p.path)); err != nil {
		return err
	}
	if err := asowner.Rename(p.Name(), p.path); err != nil {
		return err
	}
	p.done = true
	return syncDir(filepath.Dir(p.path))
}

// Discard closes the file, and removes it unless it was committed.
func (p *Partial) Discard() {
	if !p.done {
		p.done = true
		_ = asowner.Remove(p.Name()) // or else the next command does
	}
	_ = p.Close() // Commit has reported errors in writing
}
