package main

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
)

// operatorSigner reads the key of one of the cluster's operators from the --operator directory.
func (a *app) operatorSigner(c *client.Client, dir string) (auth.Signer, error) {
	const next = "name the operator directory with --operator"
	dir = cmp.Or(dir, filepath.Join(a.dir, "operator"))
	key, err := client.ReadKey(filepath.Join(dir, client.KeyFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &failure{cause: "there is no operator key in " + dir, next: next}
	}
	if err != nil {
		return nil, err
	}
	signer := auth.NewSigner(key)
	if !slices.Contains(c.Genesis().Operators, signer.Public().String()) {
		return nil, &failure{cause: "the given key is not an operator key of this cluster", next: next}
	}
	return signer, nil
}
