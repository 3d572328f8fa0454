package backup

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/node/internal/scratch"
	"github.com/tagma-db/tagma/node/internal/series"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// writeArchive is Write for a backup that is encrypted or in a bucket.
func writeArchive(ctx context.Context, from workcopy.Source, to string, encryptTo []string) (result *workcopy.Salvaged, size int64, err error) {
	w, err := createSeries(ctx, to, encryptTo)
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	if names, err := w.Names(); err != nil {
		return nil, 0, err
	} else if len(names) > 0 {
		return nil, 0, outcome.Taken(to, advice.Usage("add --incremental, or name a new place", "%s already holds a backup", w))
	}
	var index *series.Index
	err = scratch.With(temporary(), func(work string) error {
		s, err := fillProven(from, work) // the archive's digest covers every byte
		if err != nil {
			return err
		}
		result, index = s.Result(), newIndex(s)
		index.Partial, index.Archive.Groups = s.Partial, len(s.Parts)
		index.Archive.Part, err = w.Pack(work)
		return explainFull(err, to)
	})
	if err == nil {
		_, err = w.Commit(index)
	}
	if err != nil {
		return nil, 0, err
	}
	result.Encrypted = w.Encrypted()
	return result, index.Written, nil
}

// loadArchive yields the state of a backup from writeArchive.
func (r Reader) loadArchive(ctx context.Context, s series.Series, index *series.Index, work string) (*workcopy.State, error) {
	dir := filepath.Join(work, "archive")
	if err := s.Unpack(index.Archive, dir); err != nil {
		return nil, err
	}
	r.FewCopies = false // dir is deleted, so no copy could be made again
	state, err := r.loadDir(ctx, dir, work)
	if err != nil {
		return nil, err
	}
	return state, asowner.RemoveAll(dir)
}
