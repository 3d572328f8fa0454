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

// Conditional is a change that needs a condition on its item's row.
type Conditional struct {
	Change
	If kv.Compare
}

// WriteIf carries out changes to different items atomically, if all their conditions hold. It returns the outcome of
// the first change that cannot be made, or else of the last. If a condition fails, the outcome is empty.
// The changes share no commit with others, because their writes would not show in the rows.
func (s *Store) WriteIf(ctx context.Context, changes ...Conditional) (Outcome, error) {
	c := commit{store: s}
	checks := make([]client.Part, len(changes))
	for i, change := range changes {
		conditions := []kv.Compare{change.If}
		c.add(change.Ref).conditions = conditions
		checks[i] = change.Table.rows.Part(kv.Txn{Compares: conditions})
	}
	var outcome Outcome
	var checkErr error
	c.evaluate = func() bool {
		outcome = Outcome{}
		if c.lost { // if a condition was the cause, every further attempt would lose too
			var held bool
			if held, checkErr = s.transact(ctx, checks...); !held {
				return false
			}
		}
		for i, it := range c.items {
			if outcome = it.apply(&changes[i].Change); !it.written {
				return false
			}
		}
		return true
	}
	if err := c.run(ctx); err != nil {
		return Outcome{}, err
	}
	return outcome, checkErr
}
