package restore

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

const (
	maxKeptBytes     = 1 << 30
	maxKeptKeyspaces = 1 << 20
)

// keptAccess is the access that the keyspaces of a plan had before their restore. That deletes the
// original, so a file in the operator's directory has it until the restore has ended.
type keptAccess []accessRows

// Code implements codec.Value.
func (all *keptAccess) Code(c *codec.Coder) {
	codec.List(c, all, maxKeptKeyspaces, func(a *accessRows, c *codec.Coder) {
		c.String(&a.keyspace, pbft.MaxKeyspace)
		c.Bytes(&a.head, maxHead)
		a.rows.Code(c)
	})
}

// rows is a restorePlan.access.
func (all keptAccess) rows(name string, saved machine.Rows) rowSource {
	if at := slices.IndexFunc(all, func(a accessRows) bool { return a.keyspace == name }); at >= 0 {
		return all[at].onto(saved)
	}
	return withoutLogins(name, saved)
}

func keptPath(dir string, plan wire.Digest) string {
	return filepath.Join(dir, fmt.Sprintf("kept-access-%x", plan[:]))
}

// readKept returns nil if there is no file for the plan.
func readKept(dir string, plan wire.Digest) (all keptAccess, _ error) {
	raw, err := files.ReadBounded(keptPath(dir, plan), maxKeptBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err == nil && codec.Decode(raw, &all) != nil {
		return nil, advice.Refuse("delete it, and restore without --keep-access", "%s is damaged", keptPath(dir, plan))
	}
	return all, err
}

func (all keptAccess) write(dir string, plan wire.Digest) error {
	return files.ReplaceFile(keptPath(dir, plan), codec.Encode(&all), 0o600)
}
