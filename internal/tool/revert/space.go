package revert

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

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
//     otherwise make them Unproven, and still does if it passes that record;
//  3. ends with a SpaceError. It does not compact, because that destroys history which the operator may need.

// SpaceError ends a run whose puts were refused for lack of space. A repetition after a compaction finishes the plan.
type SpaceError struct {
	Err      error // the refusal
	Deleted  int64 // the keys that the run has deleted
	Withheld int64 // the deletes that wait for the puts of transactions; Options.Partial makes them
	// Compactions free the space, and make no key Unproven whatever others write meanwhile. There is one for
	// each shard, ascending by keyspace, or none if the plan has no missing key, so that any compaction will do.
	Compactions []Compaction
}

// Compaction names the revision to which a keyspace or a shard may be compacted.
type Compaction struct {
	Keyspace string
	Revision int64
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
	missing := false
	err := eachEntry(p.reader(), func(e *entry) error { missing = missing || e.Missing; return nil })
	if err != nil {
		return err
	} else if !missing {
		return stop
	}
	if stop.Compactions, err = r.target.skipRevision(ctx, p.header.keys()); err != nil {
		return err
	}
	if err := r.reconfirmMissing(ctx, p); err != nil {
		return err
	}
	return stop
}

// reconfirmMissing advances entry.Planned to the present for each missing key that nobody has written since.
func (r *runner) reconfirmMissing(ctx context.Context, p *Plan) error {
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

// skipRevision ends each shard's history with an empty revision, because a compaction keeps the deletions of its own.
// It returns those revisions, or the present ones for a key or user that may not skip.
func (t *Target) skipRevision(ctx context.Context, keys kv.Interval) (all []Compaction, _ error) {
	var mu sync.Mutex
	err := t.eachShard(ctx, keys, func(_ shard.Place, c *client.Client) error {
		now, err := c.Execute(ctx, kv.Access{Do: kv.AccessStatus}) // needs no permission
		if err != nil {
			return err
		}
		to := Compaction{Keyspace: c.ControlPlane().KeyspaceName(), Revision: now.Revision}
		_, err = c.Execute(ctx, kv.Skip{Revision: now.Revision + 1})
		refused := errors.Is(err, client.ErrDenied) || errors.As(err, new(kv.Code)) && !errors.Is(err, kv.CodeSplit)
		switch {
		case err == nil, errors.Is(err, kv.CodeOldRevision): // or writers have passed it
			to.Revision++
		case !refused:
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		all = append(all, to)
		return nil
	})
	slices.SortFunc(all, func(a, b Compaction) int { return strings.Compare(a.Keyspace, b.Keyspace) })
	return all, err
}
