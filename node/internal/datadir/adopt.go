package datadir

import (
	"crypto/ed25519"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/scratch"
)

// Generate writes a new key and its empty WAL into dir. It fails if dir has a key.
func Generate(dir string) (auth.Signer, error) {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}
	if err := files.WriteKey(filepath.Join(dir, files.KeyFile), key); err != nil {
		return nil, err
	}
	wal := filepath.Join(dir, WALDir)
	_, absent := os.Lstat(wal)
	if err := CreateWAL(dir, wire.Digest{}, key); err != nil {
		if errors.Is(absent, fs.ErrNotExist) {
			_ = asowner.RemoveAll(wal) // what stays is reported by the next attempt
		}
		return nil, errors.Join(scratch.ExplainFull(err, dir), asowner.Remove(filepath.Join(dir, files.KeyFile)))
	}
	return auth.NewSigner(key), nil
}

// Adopt binds a directory from Generate to a cluster. It never creates a WAL.
func Adopt(dir string, g *client.Genesis) error {
	key, err := files.ReadKey(filepath.Join(dir, files.KeyFile))
	if err != nil {
		return err
	}
	if format, err := files.ReadFormat(dir); err == nil && format.Cluster != g.ID() {
		return advice.Refuse("create another identity with `tagma keygen`", "%s already belongs to cluster %s", dir, format.Cluster)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if _, err := os.Stat(filepath.Join(dir, WALDir)); err != nil {
		return advice.Refuse("move the whole directory that `tagma keygen` created, or create another", "%s lacks the WAL that was created with its key: %w", dir, err)
	}
	if err := files.ReplaceFile(filepath.Join(dir, files.GenesisFile), g.Encode(), 0o644); err != nil {
		return err
	}
	_, id := files.Listed(g, auth.NewSigner(key).Public().String())
	return files.WriteFile(filepath.Join(dir, files.FormatFile), FormatText(g, id), 0o644)
}

// WriteIdentity creates the directory of a client or an operator.
func WriteIdentity(dir string, g *client.Genesis, key files.Key, siblings *files.Siblings) error {
	if err := asowner.Mkdir(dir, 0o700); err != nil {
		return err
	}
	return errors.Join(siblings.Fill(dir, func() error { return files.WriteFile(filepath.Join(dir, files.GenesisFile), g.Encode(), 0o644) }),
		key.Write(dir), storage.SyncDir(storage.Disk(), dir))
}

// ErrInvalidGenesis is wrapped by the errors of InvalidGenesis.
var ErrInvalidGenesis = errors.New("invalid cluster configuration")

// InvalidGenesis explains why no directory is created for a genesis.
func InvalidGenesis(err error) error {
	return advice.Refuse("see `tagma init --help`", "%w: %v", ErrInvalidGenesis, err)
}
