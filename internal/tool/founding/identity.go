package founding

import (
	"crypto/ed25519"
	"os"
	"path/filepath"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/storage"
)

// CheckUnused refuses a directory that exists and is not empty.
func CheckUnused(dir string) error {
	if entries, _ := os.ReadDir(dir); len(entries) > 0 && !files.IsEmptyVolume(dir) {
		return advice.Refuse("choose another directory", "%s exists and is not empty", dir)
	}
	return nil
}

// NewIdentity creates dir with a new key, which signs part. The part is written
// last, so that an incomplete directory cannot be registered.
func NewIdentity(dir string, part *files.Part) error {
	if err := part.Check(); err != nil {
		return advice.Usage("correct the flag", "%v", err)
	}
	if err := CheckUnused(dir); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	generate := generateKey
	if part.Role == directory.NodeKey {
		generate = node.Generate
	}
	signer, err := generate(dir)
	if err != nil {
		return err
	}
	if err := storage.SyncDir(storage.Disk(), filepath.Dir(filepath.Clean(dir))); err != nil {
		return err
	}
	return files.WriteFile(filepath.Join(dir, files.PartFile), part.Sign(signer), 0o644)
}

func generateKey(dir string) (auth.Signer, error) {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}
	return auth.NewSigner(key), files.WriteKey(filepath.Join(dir, files.KeyFile), key)
}
