package mix

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/launch"
)

// reserveFile takes 64 MiB in a node's directory, and holds no data.
const reserveFile = "reserve"

// filesIn returns the regular files below a directory with their sizes, as far as they can be read.
func filesIn(dir string) map[string]int64 {
	sizes := map[string]int64{}
	_ = filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error { // the callback never fails
		if err == nil && info.Mode().IsRegular() {
			sizes[path] = info.Size()
		}
		return nil
	})
	return sizes
}

func removeReserves(dir string) (err error) {
	for path := range filesIn(dir) {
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

// eraseData leaves only what identifies a node.
func eraseData(dir string) error {
	list, err := os.ReadDir(dir)
	for _, file := range list {
		if !slices.Contains([]string{"FORMAT", client.GenesisFile, client.KeyFile, "epochs", "directory", "directory.log"}, file.Name()) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, file.Name())))
		}
	}
	return err
}

// flipBitIn inverts one bit of a node's WAL or store.
func flipBitIn(dir string, random *rand.Rand) (where string, _ error) {
	sizes := filesIn(dir)
	maps.DeleteFunc(sizes, func(path string, size int64) bool {
		return size == 0 || !slices.Contains([]string{".segment", ".sst", ".tree"}, filepath.Ext(path))
	})
	bit, err := inject.RandomBit(slices.Sorted(maps.Keys(sizes)), random)
	if err != nil {
		return "", err
	}
	return bit.String(), bit.Flip()
}
