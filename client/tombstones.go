package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/internal/base/importmark"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/kv"
)

// A compaction keeps the tombstones of its own revision, because a watch may start there. They can
// be as large as the keys that they replace, and a keyspace at its quota accepts no put that would
// make a later revision. So whoever wants all space back makes that revision with a kv.Skip.

// CompactAll compacts the whole history, with the tombstones of the present revision, and returns
// the revision to which it has compacted.
func (p ControlPlane) CompactAll(ctx context.Context) (int64, error) { return p.Client.compactAll(ctx) }

func (c *Client) compactAll(ctx context.Context) (int64, error) {
	revision, err := c.currentRevision(ctx)
	if err == nil {
		err = c.refuseStreamAbove(ctx, 0) // before a revision is skipped
	}
	if err != nil {
		return 0, err
	}
	return c.compactPast(ctx, revision)
}

// compactPast compacts to a revision or, if it should skip one, to the next, and returns which.
func (c *Client) compactPast(ctx context.Context, revision int64) (int64, error) {
	skip, err := c.shouldSkip(ctx, revision)
	if skip {
		_, err = c.Execute(c.soon(ctx), kv.Skip{Revision: revision + 1})
		if err = except(err, kv.CodeOldRevision); err == nil { // or writers have passed it
			return revision + 1, afterSkip(except(c.Compact(ctx, revision+1), kv.CodeCompacted))
		}
	}
	if err = except(err, kv.CodeCompacted); err != nil {
		return 0, err
	}
	return revision, except(c.Compact(ctx, revision), kv.CodeCompacted)
}

// shouldSkip reports whether a revision has deleted keys, and no import needs the next one.
func (c *Client) shouldSkip(ctx context.Context, revision int64) (bool, error) {
	deleted, err := c.deletedKeysAt(ctx, revision)
	if !deleted || c.part.table != nil { // a table cannot follow an etcd
		return deleted, err
	}
	_, err = c.Execute(c.soon(ctx), kv.TimeToLive{ID: importmark.Lease})
	if errors.Is(err, kv.CodeLeaseNotFound) {
		return true, nil
	}
	return false, err
}

// afterSkip returns the error of a later step, which must not say that nothing has changed.
func afterSkip(err error) error {
	if err == nil {
		return nil
	}
	return &Error{Outcome: OutcomeUnknown, Err: err, Next: "repeat it to complete it",
		Cause: "a revision was skipped, but the space may not be free yet (" + causeOf(err) + ")"}
}

// deletedKeysAt reports whether a revision has deleted keys.
func (c *Client) deletedKeysAt(ctx context.Context, revision int64) (bool, error) {
	op := kv.Changes{From: kv.Position{Revision: revision}, To: revision}
	for op.From.Revision == revision {
		reply, _, err := execute[kv.ChangesReply](c.soon(ctx), c, op)
		if err != nil {
			return false, err
		}
		pending := reply.Next == op.From // its tombstones are still being written
		if pending || slices.ContainsFunc(reply.Events, func(e kv.Event) bool { return e.Deleted }) {
			return true, nil
		}
		op.From = reply.Next
	}
	return false, nil
}

// shedTombstones compacts past the present revision, if that has deleted keys, and the keyspace is
// compacted to it and at its quota. It reports whether that was so.
func (c *Client) shedTombstones(ctx context.Context) (shed bool, _ error) {
	revision, err := c.currentRevision(ctx)
	if err != nil {
		return false, err
	}
	_, err = c.Execute(c.soon(ctx), kv.Changes{From: kv.Position{Revision: revision - 1}, To: revision - 2})
	if !errors.Is(err, kv.CodeCompacted) {
		return false, err
	}
	deleted, err := c.deletedKeysAt(ctx, revision)
	if !deleted { // the end of a gap gives that code too, and the history before it must stay
		return false, except(err, kv.CodeCompacted)
	}
	if err := c.refuseStreamAbove(ctx, 0); errors.Is(err, ErrStreamHistory) { // the deletions are records
		return false, nil
	} else if err != nil {
		return false, err
	}
	full, err := c.atQuota(ctx)
	if err == nil && !full { // the tombstones that are still to be written may fill it
		if err = c.AwaitCompaction(ctx); err == nil {
			full, err = c.atQuota(ctx)
		}
	}
	if full {
		if _, err = c.compactPast(ctx, revision); errors.Is(err, kv.CodePermanent) {
			return false, nil
		}
	}
	return full, err
}

func (c *Client) atQuota(ctx context.Context) (bool, error) {
	u, err := c.Usage(ctx)
	return err == nil && u.QuotaBytes > 0 && u.Bytes >= u.QuotaBytes, err
}

// DefragmentTable is Defragment for every shard of a table. It also returns the sum of their Bytes and DiskBytes.
func (ControlPlane) DefragmentTable(ctx context.Context, t *Table) (total Usage, unfinished []control.UnfinishedDefrag, _ error) {
	var mu sync.Mutex
	errs := t.eachShard(func(c *Client) error {
		members, err := ControlPlane{Client: c}.Defragment(ctx)
		if err != nil {
			return err
		}
		u, err := c.Usage(ctx)
		mu.Lock()
		defer mu.Unlock()
		total.Bytes += u.Bytes
		total.DiskBytes += u.DiskBytes
		unfinished = append(unfinished, members...)
		return err
	})
	slices.SortFunc(unfinished, func(a, b control.UnfinishedDefrag) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Cause, b.Cause))
	})
	return total, slices.Compact(unfinished), t.explain(ctx, partialFailure(errs))
}
