package restore

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// A plan usually has the target's present users. A delete-first restore deletes these with
// the target, and a repeated command needs them to make the same plan. A file in the operator's directory,
// named after the plan's root, therefore holds them from before the approval until the restore has ended.

const (
	maxKeptBytes     = 1 << 30
	maxKeptKeyspaces = 1 << 20
)

// saveAccess writes the file, if the plan has kept users.
func (d *deleteFirstDriver) saveAccess() error {
	if d.kept == nil {
		return nil
	} else if d.options.Dir == "" {
		return advice.Usage("set Options.Dir", "the restore needs the operator's directory, to store the users until it has ended")
	}
	return files.ReplaceFile(keptPath(d.options.Dir, d.command.Plan), codec.Encode(&d.kept), 0o600)
}

// forgetAccess deletes the file.
func (d *deleteFirstDriver) forgetAccess() {
	if d.kept != nil {
		_ = asowner.Remove(keptPath(d.options.Dir, d.command.Plan)) // only an unfinished restore would read it
	}
}

// readKept returns nil if there is no file for the plan.
func readKept(dir string, plan wire.Digest) (all keptAccess, _ error) {
	raw, err := files.ReadBounded(keptPath(dir, plan), maxKeptBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err == nil && codec.Decode(raw, &all) != nil {
		return nil, advice.Refuse("delete it, and restore with --restore-access", "%s is damaged", keptPath(dir, plan))
	}
	return all, err
}

func keptPath(dir string, plan wire.Digest) string {
	return filepath.Join(dir, fmt.Sprintf("kept-access-%x", plan[:]))
}

// Code implements codec.Value.
func (all *keptAccess) Code(c *codec.Coder) {
	codec.List(c, all, maxKeptKeyspaces, func(a *accessRows, c *codec.Coder) {
		c.String(&a.keyspace, message.MaxKeyspace)
		c.Bytes(&a.head, maxHead)
		a.rows.Code(c)
	})
}
