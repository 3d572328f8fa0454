package revert

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/kv"
)

// A revert normally puts first, so that no data is missing while it runs. But the keys that it is to delete may have
// filled a quota or the disks. When a put is refused for lack of space, the run therefore
//
//  1. makes its deletes. Those of transactions wait while a put of a transaction remains, or a rename would
//     lose both its keys until somebody finds space;
//  2. records in the plan that the missing keys are still untouched. The compaction that frees the space would
//     otherwise make them Unproven;
//  3. ends with a SpaceError. It does not compact, because that destroys history which the operator may need.

// SpaceError ends a run whose puts were refused for lack of space. A repetition after a compaction finishes the plan.
type SpaceError struct {
	Err      error // the refusal
	Deleted  int64 // the keys that the run has deleted
	Withheld int64 // the deletes that wait for the puts of transactions; Options.Partial makes them
}

func (e *SpaceError) Error() string { return e.Err.Error() }
func (e *SpaceError) Unwrap() error { return e.Err }

// makeSpace follows a put that was refused for lack of space. It always returns an error.
func (r *runner) makeSpace(ctx context.Context, p *Plan, refusal error) error {
	stop := &SpaceError{Err: refusal}
	mayDelete := func(e *entry) bool { return e.action() == Delete && (!r.guards(e) || r.pendingPuts <= 0) }
	if err := r.pass(ctx, p, mayDelete); err != nil {
		return err
	}
	if stop.Deleted = r.counts.Deleted; r.pendingPuts > 0 {
		stop.Withheld = r.pendingDeletes
	}
	if err := r.reconfirmMissing(ctx, p); err != nil {
		return err
	}
	return stop
}

// reconfirmMissing advances entry.Planned to the present for each missing key that nobody has written since.
func (r *runner) reconfirmMissing(ctx context.Context, p *Plan) error {
	missing := false
	err := eachEntry(p.reader(), func(e *entry) error { missing = missing || e.Missing; return nil })
	if err != nil || !missing {
		return err
	}
	if err := r.target.skipRevision(ctx, p.header.keys()); err != nil {
		return err
	}
	return p.rewrite(func(batch []*entry) error {
		return r.window.each(ctx, len(batch), func(i int) error {
			e := batch[i]
			if !e.Missing {
				return nil
			}
			now, err := r.look(ctx, e)
			if err == nil && now.untouched {
				e.Planned = max(e.Planned, now.revision)
			}
			return err
		})
	})
}

// skipRevision ends each shard's history with an empty revision. After a delete, a compaction would add that itself,
// and so pass the plan. A key or user that may not do this gets Unproven keys instead.
func (t *Target) skipRevision(ctx context.Context, keys kv.Interval) error {
	return t.eachShard(ctx, keys, func(_ shard.Place, c *client.Client) error {
		now, err := c.Execute(ctx, kv.Access{Do: kv.AccessStatus}) // needs no permission
		if err != nil {
			return err
		}
		_, err = c.Execute(ctx, kv.Skip{Revision: now.Revision + 1})
		if errors.Is(err, client.ErrDenied) || errors.As(err, new(kv.Code)) {
			return nil
		}
		return err
	})
}
