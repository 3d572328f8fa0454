package recovery

import (
	"context"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/node/internal/restore"
)

// editTables keeps gateways from deleting the items of a backup's DynamoDB tables. The state of survivors is the
// cluster's latest, so its tables stay as they are.
func (w *clusterWriter) editTables(ctx context.Context) error {
	s := w.state
	if s.Proof == nil {
		return nil
	}
	edits, err := restore.EditTables(ctx, s.State, directory.Ranges{{Hi: directory.Space}})
	if err != nil || edits.IsEmpty() {
		return err
	}
	w.result.TableNotes = edits.Notes
	owned := map[uint64]directory.Ranges{}
	for _, p := range s.Parts {
		owned[p.Group] = p.Ranges
	}
	return s.edit(ctx, func(p host.Plane, group uint64) error { return edits.Apply(p, owned[group]) })
}
