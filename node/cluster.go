package node

import (
	"crypto/ed25519"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/storage"
)

// ErrInvalidGenesis is wrapped by the error for a new cluster whose name,
// addresses or parameters are not valid.
var ErrInvalidGenesis = errors.New("invalid cluster configuration")

// CreateCluster does what `tagma init` does. It generates a key for each of
// g.Nodes and g.Clients and for the first of g.Operators, stores the public keys
// in g, and creates dir with the directories node-0, node-1, …, client, client-1, …
// and operator. It creates all of dir or nothing; dir must be absent or empty.
// Further entries of g.Operators that are empty get keys too, in operator-1, ….
func CreateCluster(dir string, g *client.Genesis) (err error) {
	var names []string
	var public []*string
	for i := range g.Nodes {
		names, public = append(names, "node-"+strconv.Itoa(i)), append(public, &g.Nodes[i].Key)
	}
	for i := range g.Clients {
		name := "client"
		if i > 0 {
			name += "-" + strconv.Itoa(i)
		}
		names, public = append(names, name), append(public, &g.Clients[i])
	}
	if len(g.Operators) > 0 {
		names, public = append(names, "operator"), append(public, &g.Operators[0])
	}
	for i, key := range g.Operators {
		if i > 0 && key == "" {
			names, public = append(names, "operator-"+strconv.Itoa(i)), append(public, &g.Operators[i])
		}
	}
	keys := make([]ed25519.PrivateKey, len(names))
	for i := range names {
		if _, keys[i], err = ed25519.GenerateKey(nil); err != nil {
			return err
		}
		*public[i] = auth.NewSigner(keys[i]).Public().String()
	}
	if _, err := g.Config(); err != nil {
		return invalidGenesis(err)
	}
	return createDir(dir, func(work string) (err error) {
		for i, name := range names {
			path := filepath.Join(work, name)
			if i >= len(g.Nodes) {
				err = writeIdentity(path, g, keys[i])
			} else {
				err = Create(path, g, i, keys[i])
			}
			if err != nil {
				return err
			}
		}
		return os.Chmod(work, 0o755)
	})
}

// writeIdentity creates the directory of a client or an operator.
func writeIdentity(dir string, g *client.Genesis, key ed25519.PrivateKey) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	return errors.Join(files.WriteFile(filepath.Join(dir, files.GenesisFile), g.Encode(), 0o644),
		files.WriteKey(filepath.Join(dir, files.KeyFile), key), storage.SyncDir(storage.Disk(), dir))
}

// createDir creates dir atomically and durably with what fill writes. It also fills an
// empty volume.
func createDir(dir string, fill func(work string) error) error {
	volume := files.IsEmptyVolume(dir)
	switch entries, err := os.ReadDir(dir); {
	case dir == "":
		return advice.Refuse("name one", "no directory to create was given")
	case errors.Is(err, fs.ErrNotExist), volume:
	case err != nil:
		return err
	case len(entries) > 0:
		return advice.Refuse("name another directory, or delete this one if nothing in it is needed", "%s exists and is not empty", dir)
	case isWorkingDir(dir):
		return advice.Refuse("name a new one, such as "+filepath.Join(dir, "shop"), "a new directory is needed, and you are in this one")
	}
	return withScratch(dir, func(work string) error {
		if err := fill(work); err != nil {
			return err
		}
		if err := storage.SyncDir(storage.Disk(), work); err != nil {
			return err
		}
		if volume {
			return moveIntoVolume(work, dir)
		}
		if err := os.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return advice.Refuse("name a directory that does not exist yet", "the empty directory %s cannot be replaced: %w", dir, err)
		}
		if err := os.Rename(work, dir); err != nil {
			return err
		}
		return storage.SyncDir(storage.Disk(), filepath.Dir(filepath.Clean(dir)))
	})
}

func isWorkingDir(dir string) bool {
	a, errDir := os.Stat(dir)
	b, errHere := os.Stat(".")
	return errDir == nil && errHere == nil && os.SameFile(a, b)
}
