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

// Files is a kind of file in a node's directory.
type Files int

// The kinds.
const (
	WALFiles Files = iota
	StoreFiles
	OtherFiles // those of the directory itself, such as the key and the genesis
)

func kindOf(dir, path string) Files {
	switch filepath.Dir(path) {
	case filepath.Join(dir, "log"):
		return WALFiles
	case filepath.Clean(dir):
		return OtherFiles
	}
	return StoreFiles
}

// FlipBitIn inverts one bit of a node's files.
func FlipBitIn(dir string, kind Files, random *rand.Rand) (inject.Bit, error) {
	sizes := FilesIn(dir)
	maps.DeleteFunc(sizes, func(path string, _ int64) bool {
		return kindOf(dir, path) != kind || slices.Contains([]string{"log.txt", "pid", "LOCK", "reserve"}, filepath.Base(path))
	})
	bit, err := inject.RandomBit(slices.Sorted(maps.Keys(sizes)), random)
	if err != nil {
		return bit, err
	}
	return bit, bit.Flip()
}
