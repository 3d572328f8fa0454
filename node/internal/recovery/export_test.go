package recovery

import (
	"cmp"
	"errors"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// ForgeNewerState takes the store of a stopped node's group 0 to a slot that no group has
// ordered. Its rows match its trees, so only a certificate can expose it.
func ForgeNewerState(dir string, g *client.Genesis) (err error) {
	x := &store{origin: dir, dir: dir, genesis: g, check: &datadir.MachineCheck{Machine: kv.Machine{}}}
	defer func() { err = errors.Join(err, x.close()) }()
	if err := x.open(); err != nil {
		return err
	}
	err = x.remains.Plane().Bump(kv.Machine{}, machine.Bump{By: 1000}, g.Protocol)
	_, errSeal := x.seal()
	return cmp.Or(err, errSeal)
}
