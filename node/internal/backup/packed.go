package backup

import (
	"context"
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/series"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// unpackedFactor is the usual size of a store over that of its layers, which are compressed and lack the hash trees.
// Data that compresses well exceeds it, so manifest.load does not rely on it.
const unpackedFactor = 4

// packedGroups are the groups of an incremental backup, which become stores in a working directory.
type packedGroups struct {
	series series.Series
	index  *series.Index
	path   string // of the backup, as errors name it
	work   string
}

// unpackError is the error of unpack, which is no fault of the manifest.
type unpackError struct{ error }

func (e unpackError) Unwrap() error { return e.error }

// chain returns nil if the index lacks the group.
func (p *packedGroups) chain(group uint64) *series.Chain {
	if at := slices.IndexFunc(p.index.Chains, func(c series.Chain) bool { return c.Group == group }); at >= 0 {
		return &p.index.Chains[at]
	}
	return nil
}

// unpackedBytes estimates the size of a group's store.
func (p *packedGroups) unpackedBytes(group uint64) (bytes int64) {
	if c := p.chain(group); c != nil {
		for _, layer := range c.Layers {
			bytes += unpackedFactor * layer.Size
		}
	}
	return bytes
}

// unpack writes the store of a group.
func (p *packedGroups) unpack(ctx context.Context, group uint64) error {
	c := p.chain(group)
	if c == nil {
		return unpackError{advice.Refuse(workcopy.TakeAnotherBackup, "the backup is invalid: its index lacks group %d", group)}
	}
	err := groupStore{dir: datadir.GroupDir(p.work, group), group: group}.with(func(e *engine.Engine) error {
		_, err := p.series.Load(ctx, c, e)
		return err
	})
	if err != nil {
		return unpackError{err}
	}
	return nil
}

// explain replaces the error of unpack with the backup's damage, if it has any.
func (p *packedGroups) explain(err error) error {
	return explainUnreadable(p.series, p.index, p.path, err)
}
