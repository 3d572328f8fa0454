package founding

import (
	"cmp"
	"crypto/ed25519"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node"
)

// CheckUnused refuses a directory that exists and is not empty, unless all that it holds is an
// identity that a killed command has not finished.
func CheckUnused(dir string) error {
	if entries, _ := os.ReadDir(dir); len(entries) > 0 && !files.IsEmptyVolume(dir) && !isUnfinished(dir, entries) {
		return advice.Refuse("choose another directory", "%s exists and is not empty", dir)
	}
	return nil
}

const unfinishedPart = files.PartFile + files.PartialSuffix

// identityFiles are what CreateIdentity's callers write before the public part.
var identityFiles = []string{files.KeyFile, files.AgentKeyFile, files.GenesisFile, files.EpochsFile, files.DirectoryFile, "log"}

// isIdentityFile includes the temporary files from which those are renamed.
func isIdentityFile(e fs.DirEntry) bool {
	return slices.ContainsFunc(identityFiles, func(name string) bool { return e.Name() == name || strings.HasPrefix(e.Name(), name+".") })
}

// isUnfinished reports whether CreateIdentity has begun in a directory, and has not ended. Nobody
// has seen the public part then, so no cluster can know the key.
func isUnfinished(dir string, entries []fs.DirEntry) bool {
	foreign := func(e fs.DirEntry) bool {
		return !isIdentityFile(e) && e.Name() != unfinishedPart && e.Name() != files.LostAndFound && !strings.HasPrefix(e.Name(), files.ScratchPrefix)
	}
	return files.Exists(dir, unfinishedPart) && !slices.ContainsFunc(entries, foreign)
}

// CreateIdentity creates dir with the files that fill writes, and then the public part that it returns.
// The part's partial file marks the directory meanwhile, so the next call can clear it after a kill.
func CreateIdentity(dir string, fill func() (part []byte, err error)) error {
	if err := CheckUnused(dir); err != nil {
		return err
	}
	if err := asowner.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	part, err := files.CreatePartial(filepath.Join(dir, files.PartFile))
	if err != nil {
		return outcome.Taken(dir, err)
	}
	defer part.Discard()
	if err := CheckUnused(dir); err != nil { // another command has finished first
		return outcome.Taken(dir, err)
	}
	var text []byte
	if err = removeIdentity(dir); err == nil {
		text, err = fill()
	}
	if err == nil {
		_, err = part.Write(text)
	}
	if err == nil {
		err = cmp.Or(part.Chmod(0o644), storage.SyncDir(storage.Disk(), filepath.Dir(filepath.Clean(dir))))
	}
	if err != nil {
		return errors.Join(err, removeIdentity(dir))
	}
	return part.Commit()
}

func removeIdentity(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if isIdentityFile(e) {
			err = errors.Join(err, asowner.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}

// NewIdentity creates dir with a new key, which signs part.
func NewIdentity(dir string, part *files.Part) error {
	if err := checkNewIdentity(dir, part); err != nil {
		return err
	}
	generate := generateKey
	if part.Role == directory.NodeKey {
		generate = node.Generate
	}
	return CreateIdentity(dir, func() ([]byte, error) {
		signer, err := generate(dir)
		if err != nil {
			return nil, err
		}
		return part.Sign(signer), nil
	})
}

// NewIdentityWith is NewIdentity for an existing key. It creates nothing unless that key signs.
func NewIdentityWith(dir string, part *files.Part, key files.Key) error {
	if err := checkNewIdentity(dir, part); err != nil {
		return err
	}
	if err := part.CheckSignable(key); err != nil {
		return err
	}
	text := part.Sign(key)
	if err := key.Err(); err != nil {
		return err
	}
	return CreateIdentity(dir, func() ([]byte, error) { return text, key.Write(dir) })
}

func checkNewIdentity(dir string, part *files.Part) error {
	if err := part.Check(); err != nil {
		return advice.Usage("correct the flag", "%v", err)
	}
	return CheckUnused(dir)
}

func generateKey(dir string) (auth.Signer, error) {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}
	return auth.NewSigner(key), files.WriteKey(filepath.Join(dir, files.KeyFile), key)
}
