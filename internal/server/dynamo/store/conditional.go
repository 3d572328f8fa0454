package store

import (
	"context"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// Adopt reads the schema of a Tagma table that the caller has opened under a name. Writes through the
// result never reach a later table of that name.
func (s *Store) Adopt(ctx context.Context, stored string, rows *client.Table) (*Table, error) {
	t, err := s.reload(ctx, &handle{stored: stored, rows: rows.Raw()})
	if err != nil {
		return nil, err
	}
	if t.Schema.Deleting {
		return nil, errHalfDeleted
	}
	return t, nil
}

// WriteIf is Write for a change that also needs a condition on its item's row. If that fails, the outcome is empty.
// The change shares no commit with others, because their writes would not show in the row.
func (s *Store) WriteIf(ctx context.Context, change Change, condition kv.Compare) (Outcome, error) {
	c := commit{store: s}
	it := c.add(change.Ref)
	it.conditions = []kv.Compare{condition}
	var outcome Outcome
	var checkErr error
	c.evaluate = func() bool {
		outcome = Outcome{}
		if c.lost { // if the condition was the cause, every further attempt would lose too
			var reply kv.TxnReply
			reply, _, checkErr = change.Table.rows.Txn(ctx, kv.Txn{Compares: it.conditions})
			if checkErr != nil || !reply.Succeeded {
				return false
			}
		}
		outcome = it.apply(&change)
		return it.written
	}
	if err := c.run(ctx); err != nil {
		return Outcome{}, err
	}
	return outcome, checkErr
}
