package clusterdir

import (
	"crypto/ed25519"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/advice"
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
func ReadClient(dir string) (directory string, g *Genesis, key ed25519.PrivateKey, err error) {
	if directory, err = FindClient(dir); err != nil {
		return "", nil, nil, err
	}
	if g, err = ReadGenesis(filepath.Join(directory, GenesisFile)); err != nil {
		return "", nil, nil, err
	}
	if key, err = ReadKey(filepath.Join(directory, KeyFile)); err != nil {
		return "", nil, nil, err
	}
	public := auth.NewSigner(key).Public().String()
	if !slices.Contains(g.Clients, public) {
		return "", nil, nil, advice.Refuse("restore both files from the client directory that `tagma init` made", "%s: the key in %s is not a client key of this cluster", directory, KeyFile)
	}
	return directory, g, key, nil
}
