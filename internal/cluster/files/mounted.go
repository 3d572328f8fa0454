package files

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
)

// MountedIdentity creates a node directory from read-only files, such as a Kubernetes Secret.
//
// The files cannot tell a first start from a lost volume, and a key that has voted must
// never get an empty WAL. So the directory gets one only if the caller knows that the
// cluster is new. Without a WAL the node rejoins under a new key.
type MountedIdentity struct {
	// Source is the directory with the files.
	Source string
	// Bootstrap writes the key, the genesis and an empty WAL. It is node.Create for a
	// first start, and otherwise nil.
	Bootstrap func(dir string, g *Genesis, id int, key ed25519.PrivateKey) error
}

// Install creates dir atomically, unless it exists.
func (m MountedIdentity) Install(dir string) (created bool, err error) {
	format, err := ReadFormat(m.Source)
	if err != nil {
		return false, fmt.Errorf("--identity: %w", err)
	}
	if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
		return false, m.checkExisting(dir, format)
	}
	parent := filepath.Dir(dir)
	staging, err := asowner.MkdirTemp(parent, filepath.Base(dir)+".new-")
	if err != nil {
		return false, err
	}
	if err = m.copyTo(staging, format); err == nil {
		err = asowner.Rename(staging, dir)
	}
	if err != nil {
		return false, errors.Join(err, asowner.RemoveAll(staging))
	}
	return true, syncDir(parent)
}

// checkExisting does not compare keys, because the node may have rotated its own.
func (m MountedIdentity) checkExisting(dir string, want Format) error {
	have, err := ReadFormat(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return advice.Refuse("name a new subdirectory, such as "+filepath.Join(dir, "node"), "%s exists and is not a node directory", dir)
	case err == nil && (have.Cluster != want.Cluster || have.Node != want.Node):
		return advice.Refuse("mount the matching volume and identity", "%s and %s belong to different clusters or nodes", dir, m.Source)
	}
	return err
}

func (m MountedIdentity) copyTo(dir string, format Format) error {
	g, err := ReadGenesis(filepath.Join(m.Source, GenesisFile))
	if err != nil {
		return err
	}
	if g.ID() != format.Cluster {
		return advice.Refuse("copy all files from one node directory", "%s: FORMAT and genesis.json belong to different clusters", m.Source)
	}
	key, source, err := readKeyFile(filepath.Join(m.Source, KeyFile))
	if err == nil {
		err = asowner.Reserve(dir, source)
	}
	if err != nil {
		return err
	}
	epochs, err := ReadEpochs(m.Source, g)
	if err == nil && len(epochs) > 0 {
		err = WriteEpochs(dir, epochs)
	}
	if err != nil {
		return err
	}
	known, err := ReadDirectory(m.Source, g)
	if err == nil && known.Version > 0 {
		err = WriteDirectory(dir, known.Export())
	}
	if err != nil {
		return err
	}
	if m.Bootstrap != nil {
		err = m.Bootstrap(dir, g, format.Node, key)
	} else {
		err = errors.Join(WriteKey(filepath.Join(dir, KeyFile), key), WriteFile(filepath.Join(dir, GenesisFile), g.Encode(), 0o644))
	}
	return errors.Join(err, ReplaceFile(filepath.Join(dir, FormatFile), format.Encode(), 0o644))
}
