package restore

import (
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/node/internal/backup"
	"github.com/tagma-db/tagma/node/internal/remote"
)

// deleteAndLoad hides every keyspace, loads the pages, and shows the keyspaces again.
//
// It begins with a table's home and ends with it, so that nobody opens a table that is not
// whole. No shard shows before all have their rows, so until then a cancellation leaves nothing.
func (d *deleteFirstDriver) deleteAndLoad(ctx context.Context) error {
	u, all := d.upload, d.plan.keyspaces
	home, shards := all[:1], all[1:]
	if err := u.refresh(ctx); err != nil {
		return err
	}
	showAt, err := d.hide(ctx)
	if err != nil {
		return err
	}
	if err := u.phases(ctx, u.load, all); err != nil {
		return err
	}
	if err := remote.Pause(ctx, time.Until(showAt)); err != nil {
		return err
	}
	return u.phases(ctx, d.show, shards, home)
}

// hide begins the restore of every keyspace, which hides it and deletes its rows. It returns the time
// from which the keyspaces may serve again.
//
// A shard drops its prepared parts when it is hidden, so no other shard may accept the rest of
// such a transaction afterwards [I20]. Either there was no prepared part, or the shards stay
// hidden until the latest possible deadline has passed. A dropped part keeps its lock, so this
// also covers the shards that were deleted earlier, which may be in any group.
func (d *deleteFirstDriver) hide(ctx context.Context) (showAt time.Time, err error) {
	u := d.upload
	home, shards, groups := d.plan.keyspaces[:1], d.plan.keyspaces[1:], u.directory.LiveGroups()
	begin := func() error { return u.phases(ctx, u.beginner(), home, shards) }
	noOpenTransaction := len(shards) <= 1 // none can span two shards
	if noOpenTransaction {
		err = begin()
	} else {
		noOpenTransaction, err = backup.BetweenTransactions(ctx, d.cluster, u.directory, groups, begin)
		sameGroups := slices.EqualFunc(groups, u.directory.LiveGroups(), func(a, b *directory.Group) bool { return a.ID == b.ID })
		noOpenTransaction = noOpenTransaction && sameGroups // a new group was not asked
	}
	if err != nil {
		return showAt, err
	}
	hadSplit, err := d.deleteOrphans(ctx)
	if err != nil {
		return showAt, err
	}
	if noOpenTransaction && !hadSplit {
		return showAt, nil
	}
	skew := 2 * time.Duration(d.cluster.Conn.Group(0).Config().Params.TimeBound) // between the agreed times of two groups
	return time.Now().Add((twophase.Window + skew) * time.Millisecond), nil
}

// show lets a keyspace that has all its pages serve again.
func (d *deleteFirstDriver) show(ctx context.Context, k *plannedKeyspace) error {
	if err := d.upload.step(ctx, k, control.Restore{Step: control.RestoreFinish, ID: d.upload.id}); err != nil {
		return err
	}
	return cancelled(k)
}

// deleteLoaded deletes what the unfinished restore has loaded, and a table's home last. While the approval
// lasts, it also deletes the shards that the restore has not reached, because their table's home is gone.
func (d *deleteFirstDriver) deleteLoaded(ctx context.Context) error {
	u, home, shards := d.upload, d.plan.keyspaces[0], d.plan.keyspaces[1:]
	grant, begin := u.directory.Policy.Restore, u.beginner()
	cancel := func(ctx context.Context, k *plannedKeyspace) error {
		if k.state.ID != u.id { // the restore has not reached it
			stillApproved := grant.ID == u.id && grant.Covers([]byte(k.name), time.Now().UnixMilli())
			if !stillApproved {
				return nil
			}
			if err := begin(ctx, k); err != nil {
				return err
			}
		}
		return u.step(ctx, k, control.Restore{Step: control.RestoreCancel, ID: u.id})
	}
	if err := u.each(ctx, shards, cancel); err != nil {
		return err
	}
	if _, err := d.deleteOrphans(ctx); err != nil {
		return err
	}
	return cancel(ctx, home)
}

// servesRestoredRows reports whether any keyspace was last seen with the rows of this restore.
func (d *deleteFirstDriver) servesRestoredRows() bool {
	return slices.ContainsFunc(d.plan.keyspaces, func(k *plannedKeyspace) bool {
		return k.state.ID == d.upload.id && k.state.Stage == control.Restored
	})
}
