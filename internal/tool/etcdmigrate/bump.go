package etcdmigrate

import (
	"context"
	"errors"
	"fmt"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// Bump follows Restore, and skips the revisions that the source may have used after its
// snapshot. It returns the keyspace's new revision.
func (im *Importer) Bump(ctx context.Context, b machine.Bump) (revision int64, err error) {
	revision = int64(b.Next(uint64(im.revision)))
	_, err = im.target.Execute(ctx, kv.Skip{Revision: revision})
	if err == nil && b.Compact {
		if err = im.target.Compact(ctx, revision); errors.Is(err, kv.CodeCompacted) {
			err = nil
		}
	}
	if err != nil {
		return 0, fmt.Errorf("all keys were restored, but the revision may not have advanced to %d, so restart every watcher: %w", revision, err)
	}
	return revision, nil
}
