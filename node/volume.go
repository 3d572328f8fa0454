package node

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/storage"
)

// moveIntoVolume moves the entries of work into an empty volume, whose mount point no
// rename can replace. Each entry appears whole, and a failure removes all of them. They
// get no more permissions than work had, because the volume's root may be public.
func moveIntoVolume(work, volume string) error {
	if !files.IsEmptyVolume(volume) {
		return advice.Refuse("name another directory", "something else has written to %s meanwhile", volume)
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
			err = os.Chmod(from, info.Mode()&parent.Mode().Perm())
		}
		if err == nil {
			err = os.Rename(from, filepath.Join(volume, e.Name()))
		}
		if err != nil {
			for _, e := range entries[:moved] {
				err = errors.Join(err, os.RemoveAll(filepath.Join(volume, e.Name())))
			}
			return err
		}
	}
	return storage.SyncDir(storage.Disk(), volume)
}
