package mix

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

// reserveFile takes 64 MiB in a node's directory, and holds no data.
const reserveFile = "reserve"

func removeReserves(dir string) (err error) {
	for path := range testbed.FilesIn(dir) {
		if filepath.Base(path) == reserveFile {
			err = errors.Join(err, os.Remove(path))
		}
	}
	return err
}

// copyDir copies a directory that is not in use, with its permissions and holes.
func copyDir(to, from string) error {
	return cmp.Or(removeReserves(from), launch.Run(context.Background(), "cp", "-a", from, to))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
