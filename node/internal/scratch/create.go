package scratch

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// CheckFree says why CreateDir would refuse dir.
func CheckFree(dir string) error {
	volume := files.IsEmptyVolume(dir)
	entries, err := os.ReadDir(dir)
	switch {
	case dir == "":
		return advice.Refuse("name one", "no directory to create was given")
	case errors.Is(err, fs.ErrNotExist), volume:
	case err != nil:
		return err
	case len(entries) > 0:
		return outcome.Taken(dir, advice.Refuse("name a new directory", "%s exists and is not empty", dir))
	case isWorkingDir(dir):
		return advice.Refuse("name a new one, such as "+filepath.Join(dir, "shop"), "a new directory is needed, and you are in this one")
	}
	return nil
}

// CreateDir creates dir atomically and durably with what fill writes. It also fills an
// empty volume.
func CreateDir(dir string, fill func(work string) error) error {
	volume := files.IsEmptyVolume(dir)
	_, absent := os.Stat(dir)
	existed := absent == nil
	if err := CheckFree(dir); err != nil {
		return err
	}
	return With(dir, func(work string) error {
		if err := fill(work); err != nil {
			return err
		}
		if err := storage.SyncDir(storage.Disk(), work); err != nil {
			return err
		}
		if volume {
			return moveIntoVolume(work, dir)
		}
		// In a directory such as /var/tmp, anyone can create dir meanwhile. That must not earn them its content.
		if existed {
			if err := asowner.Give(work, dir); err != nil {
				return err
			}
		}
		if err := asowner.Remove(dir); errors.Is(err, fs.ErrExist) {
			return lostRace(dir)
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return advice.Refuse("name a directory that does not exist yet", "the empty directory %s cannot be replaced: %w", dir, err)
		}
		if err := asowner.Rename(work, dir); errors.Is(err, fs.ErrExist) {
			return lostRace(dir)
		} else if err != nil {
			return err
		}
		return storage.SyncDir(storage.Disk(), filepath.Dir(filepath.Clean(dir)))
	})
}

func lostRace(dir string) error {
	return outcome.Taken(dir, advice.Refuse("name another directory", "something else has written to %s meanwhile, such as another run of this command", dir))
}

func isWorkingDir(dir string) bool {
	a, errDir := os.Stat(dir)
	b, errHere := os.Stat(".")
	return errDir == nil && errHere == nil && os.SameFile(a, b)
}

// moveIntoVolume moves the entries of work into an empty volume, whose mount point no
// rename can replace. Each entry appears whole, and a failure removes all of them. They
// get no more permissions than work had, because the volume's root may be public.
func moveIntoVolume(work, volume string) error {
	if !files.IsEmptyVolume(volume) {
		return lostRace(volume)
	}
	entries, errList := os.ReadDir(work)
	parent, err := os.Stat(work)
	if err = errors.Join(errList, err); err != nil {
		return err
	}
	for moved, e := range entries {
		from := filepath.Join(work, e.Name())
		info, err := e.Info()
		if err == nil {
			err = asowner.Chmod(from, info.Mode()&parent.Mode().Perm())
		}
		if err == nil {
			err = asowner.Rename(from, filepath.Join(volume, e.Name()))
		}
		if err != nil {
			for _, e := range entries[:moved] {
				err = errors.Join(err, asowner.RemoveAll(filepath.Join(volume, e.Name())))
			}
			return err
		}
	}
	return storage.SyncDir(storage.Disk(), volume)
}
