package node

import (
	"crypto/ed25519"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/storage"
	"github.com/tagma-db/tagma/wire"
)

// Generate writes a new key and its empty WAL into dir, for a node whose cluster is
// not known yet. It fails if dir has a key. [Adopt] completes the directory.
func Generate(dir string) (auth.Signer, error) {
	public, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}
	if err := files.WriteKey(filepath.Join(dir, fileKey), key); err != nil {
		return nil, err
	}
	wal := filepath.Join(dir, dirLog)
	_, absent := os.Lstat(wal)
	if err := createUnboundLog(wal, public); err != nil {
		if errors.Is(absent, fs.ErrNotExist) {
			_ = os.RemoveAll(wal) // what stays is reported by the next attempt
		}
		return nil, errors.Join(explainFull(err, dir), os.Remove(filepath.Join(dir, fileKey)))
	}
	return auth.NewSigner(key), nil
}

// createUnboundLog creates the WAL of a key that belongs to no cluster yet.
func createUnboundLog(dir string, public ed25519.PublicKey) error {
	log, err := storage.OpenLog(storage.LogOptions{Dir: dir}, true, nil)
	if err != nil {
		return err
	}
	var anyCluster wire.Digest
	log.Append(slices.Concat([]byte{recordGenesis}, anyCluster[:], public))
	_, err = log.Sync()
	return errors.Join(err, log.Close(false))
}

// Adopt binds a directory from [Generate] to a cluster, and does nothing if it is
// bound to it already. It never creates a WAL: a key that has lost its WAL may have voted.
func Adopt(dir string, g *client.Genesis) error {
	key, err := files.ReadKey(filepath.Join(dir, fileKey))
	if err != nil {
		return err
	}
	if format, err := files.ReadFormat(dir); err == nil && format.Cluster != g.ID() {
		return client.Refuse("create another identity with `tagma keygen`", "%s already belongs to cluster %s", dir, format.Cluster)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if _, err := os.Stat(filepath.Join(dir, dirLog)); err != nil {
		return client.Refuse("move the whole directory that `tagma keygen` created, or create another", "%s lacks the WAL that was created with its key: %w", dir, err)
	}
	if err := files.ReplaceFile(filepath.Join(dir, fileGenesis), g.Encode(), 0o644); err != nil {
		return err
	}
	_, id := files.Listed(g, auth.NewSigner(key).Public().String())
	return files.WriteFile(filepath.Join(dir, fileFormat), formatText(g, id), 0o644)
}
