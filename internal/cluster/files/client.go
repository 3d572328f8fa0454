package files

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/pbft"
)

// FindClient returns the client directory for dir: dir/client, or dir itself.
func FindClient(dir string) (string, error) {
	for _, d := range []string{filepath.Join(dir, "client"), dir} {
		_, err := os.Stat(filepath.Join(d, GenesisFile))
		if err == nil {
			return d, nil
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
	}
	return "", advice.Refuse("name the directory that `tagma init` or `tagma demo` made", "no cluster in %s: it holds neither %s nor client/%s: %w",
		dir, GenesisFile, GenesisFile, fs.ErrNotExist)
}

// ReadClient finds a client directory and reads its genesis and key.
func ReadClient(dir string) (directory string, g *Genesis, key Key, err error) {
	if directory, err = FindClient(dir); err != nil {
		return "", nil, nil, err
	}
	if g, err = ReadGenesis(filepath.Join(directory, GenesisFile)); err != nil {
		return "", nil, nil, err
	}
	if key, err = OpenKey(directory); err != nil {
		return "", nil, nil, err
	}
	return directory, g, key, nil
}

// FirstDirectory returns version 0 of the directory, with as many of group 0's closings as verify.
func FirstDirectory(g *Genesis, closings []*pbft.Closing) (*directory.Copy, error) {
	c, err := g.checked(g.Encode())
	if err != nil {
		return nil, err
	}
	return c.firstDirectory(closings)
}

// Stamp returns a text that changes whenever the files that ReadKnown reads are replaced.
func Stamp(dir string) (stamp string) {
	for _, name := range []string{GenesisFile, EpochsFile, DirectoryFile} {
		if info, err := os.Stat(filepath.Join(dir, name)); err == nil {
			stamp += fmt.Sprintln(name, info.Size(), info.ModTime().UnixNano())
		}
	}
	return stamp
}
