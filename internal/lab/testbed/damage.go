package testbed

import (
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/inject"
)

// FilesIn returns the regular files below a directory with their sizes, as far as they can be read.
func FilesIn(dir string) map[string]int64 {
	sizes := map[string]int64{}
	_ = filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error { // the callback never fails
		if err == nil && info.Mode().IsRegular() {
			sizes[path] = info.Size()
		}
		return nil
	})
	return sizes
}

// EraseData leaves only what identifies a node.
func EraseData(dir string) error {
	list, err := os.ReadDir(dir)
	for _, file := range list {
		if !slices.Contains([]string{"FORMAT", client.GenesisFile, client.KeyFile, "epochs", "directory", "directory.log"}, file.Name()) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, file.Name())))
		}
	}
	return err
}

// FlipBitIn inverts one bit of a node's WAL or store.
func FlipBitIn(dir string, random *rand.Rand) (where string, _ error) {
	sizes := FilesIn(dir)
	maps.DeleteFunc(sizes, func(path string, size int64) bool {
		return size == 0 || !slices.Contains([]string{".segment", ".sst", ".tree"}, filepath.Ext(path))
	})
	bit, err := inject.RandomBit(slices.Sorted(maps.Keys(sizes)), random)
	if err != nil {
		return "", err
	}
	return bit.String(), bit.Flip()
}
