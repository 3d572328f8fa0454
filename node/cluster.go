package node

import (
	"crypto/ed25519"
	"path/filepath"
	"strconv"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/scratch"
)

// ErrInvalidGenesis is wrapped by the error for a new cluster whose name,
// addresses or parameters are not valid.
var ErrInvalidGenesis = datadir.ErrInvalidGenesis

// CreateCluster does what `tagma init` does. It generates a key for each of
// g.Nodes and g.Clients and for the first of g.Operators, stores the public keys
// in g, and creates dir with the directories node-0, node-1, …, client, client-1, …
// and operator. It creates all of dir or nothing; dir must be absent or empty.
// Further entries of g.Operators that are empty get keys too, in operator-1, ….
//
// A client may write, administer and get proofs, unless g.Identities has other rights under the name of its directory.
func CreateCluster(dir string, g *client.Genesis) (err error) {
	var names []string
	var public []*string
	for i := range g.Nodes {
		names, public = append(names, "node-"+strconv.Itoa(i)), append(public, &g.Nodes[i].Key)
	}
	for i := range g.Clients {
		names, public = append(names, files.ClientDirName(i)), append(public, &g.Clients[i])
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
		if x, ok := g.Identities[names[i]]; ok {
			delete(g.Identities, names[i])
			g.Identities[*public[i]] = x
		}
	}
	if _, err := g.Config(); err != nil {
		return datadir.InvalidGenesis(err)
	}
	return scratch.CreateDir(dir, func(work string) (err error) {
		clients := &files.Siblings{Count: len(g.Clients)}
		for i, name := range names {
			path := filepath.Join(work, name)
			switch {
			case i < len(g.Nodes):
				err = Create(path, g, i, keys[i])
			case i < len(g.Nodes)+len(g.Clients):
				err = datadir.WriteIdentity(path, g, files.PrivateKey(keys[i]), clients)
			default: // an operator shares no file with a client
				err = datadir.WriteIdentity(path, g, files.PrivateKey(keys[i]), new(files.Siblings))
			}
			if err != nil {
				return err
			}
		}
		return asowner.Chmod(work, 0o755)
	})
}
