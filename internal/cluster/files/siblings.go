package files

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/base/asowner"
)

// linkAbove is the number of directories from which they share their public files. Those list
// all client keys, so that 4,000 copies would take gigabytes.
const linkAbove = 64

// Siblings writes the public files of client directories that are made together. Many directories get
// hard links to the files of the first. No program changes such a file in place, so each is still its own.
type Siblings struct {
	Count int // of the directories
	first string
}

// Fill gives a directory its genesis and its history. It calls write unless it can link them.
func (s *Siblings) Fill(dir string, write func() error) error {
	link := func(name string) error { return asowner.Link(filepath.Join(s.first, name), filepath.Join(dir, name)) }
	if s.Count <= linkAbove || s.first == "" || link(GenesisFile) != nil { // a file system may have no links, or limit their number
		s.first = dir
		return write()
	}
	for _, name := range []string{EpochsFile, DirectoryFile} {
		if err := link(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return syncDir(dir)
}
