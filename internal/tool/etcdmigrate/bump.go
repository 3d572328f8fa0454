package etcdmigrate

import (
	"context"
	"errors"
	"fmt"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// Bump follows Restore, and skips the revisions that the source may have used after its
// snapshot. It returns the keyspace's new revision, and whether the cluster can tell a
// client that asks for a skipped one.
func (im *Importer) Bump(ctx context.Context, b machine.Bump) (revision int64, reported bool, err error) {
	revision, reported = int64(b.Next(uint64(im.revision))), true
	if _, err = im.target.Execute(ctx, kv.Skip{Revision: revision}); errors.Is(err, kv.CodeMalformed) { // before protocol 3
		reported = b.Compact
		_, err = im.target.Execute(ctx, kv.Replay{Revision: revision})
	}
	if err == nil && b.Compact {
		if err = im.target.Compact(ctx, revision); errors.Is(err, kv.CodeCompacted) {
			err = nil
		}
	}
	if err != nil {
		return 0, false, fmt.Errorf("all keys were restored, but the revision may not have advanced to %d, so restart every watcher: %w", revision, err)
	}
	return revision, reported, nil
}
