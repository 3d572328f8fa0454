package files

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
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
func FirstDirectory(g *Genesis, closings []*message.Closing) (*directory.Copy, error) {
	c, err := g.checked(g.Encode())
	if err != nil {
		return nil, err
	}
	return c.firstDirectory(closings)
}

// Stamp changes whenever the files that ReadKnown reads are replaced.
type Stamp struct{ epochs, others string }

// StampOf returns the present Stamp of a directory.
func StampOf(dir string) Stamp {
	of := func(name string) string {
		info, err := os.Stat(filepath.Join(dir, name))
		if err != nil {
			return ""
		}
		return fmt.Sprintln(name, info.Size(), info.ModTime().UnixNano())
	}
	return Stamp{of(EpochsFile), of(GenesisFile) + of(DirectoryFile)}
}

// HasNews reports whether ReadKnown may tell a client with so many epochs more than it did at an earlier stamp.
// A client records epochs itself, and reading a large genesis again would cost it more than all its handshakes.
func (s Stamp) HasNews(dir string, earlier Stamp, epochs int) bool {
	if s.others != earlier.others || s.epochs == earlier.epochs {
		return s != earlier
	}
	chain, err := readEpochs(dir)
	return err != nil || len(chain) > epochs
}
