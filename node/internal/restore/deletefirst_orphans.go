package restore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/node/internal/remote"
)

// An orphan is a shard of the target table that the plan does not replace, because the table has split or
// was created again since the backup. A delete-first restore changes only the keyspaces of its plan, so an
// orphan would keep serving the clients that know it, although the restored table does not refer to it.
//
// The driver refuses a table that has orphans before it deletes anything. A shard can still split until it
// is hidden, so the driver looks again afterwards, and deletes the orphans that have appeared.

// orphanTime bounds the wait for moves to switch and for a deletion to begin.
const orphanTime = 2 * time.Minute

// orphans returns the shards of the plan's table that it does not replace.
func (p *restorePlan) orphans(present []control.KeyspaceUsage) (names []string) {
	for _, k := range present {
		home, isShard := shard.HomeOf(k.Name)
		if isShard && home == p.keyspaces[0].name && !k.Deleting && !slices.ContainsFunc(p.keyspaces, func(x *plannedKeyspace) bool { return x.name == k.Name }) {
			names = append(names, k.Name)
		}
	}
	return names
}

// refuseOrphans fails if the keyspaces of a group include an orphan.
func (d *deleteFirstDriver) refuseOrphans(present []control.KeyspaceUsage) error {
	if orphans := d.plan.orphans(present); len(orphans) > 0 {
		return advice.Refuse("run `tagma upgrade`, delete it first with `tagma table delete`, or choose another name with --as",
			"%s was created again or has split since the backup, which lacks its shard %q", d.targetName(), orphans[0])
	}
	return nil
}

// deleteOrphans follows the hiding of a table's shards, and reports whether there were any orphans.
func (d *deleteFirstDriver) deleteOrphans(ctx context.Context) (found bool, _ error) {
	if len(d.plan.keyspaces) == 1 {
		return false, nil
	}
	ordered, limit := map[string]bool{}, time.Now().Add(orphanTime)
	for wait := firstRestorePause; time.Now().Before(limit); wait = flow.Backoff(wait, firstRestorePause, lastRestorePause) {
		names, err := d.findOrphans(ctx)
		if err == nil && len(names) == 0 {
			return found, nil
		}
		found = found || len(names) > 0
		for _, name := range names {
			if err == nil && !ordered[name] {
				if err = d.deleteOrphan(ctx, name); err == nil {
					ordered[name], limit = true, time.Now().Add(orphanTime)
				}
			}
		}
		if err == nil || errors.Is(err, admin.ErrMoving) || errors.Is(err, directory.ErrOutdated) {
			err = remote.Pause(ctx, wait)
		}
		if err != nil {
			return found, err
		}
	}
	return found, advice.Refuse("see `tagma status`", "the table may have shards that the backup lacks, and a group that is moving or deleting keyspaces makes no progress")
}

// findOrphans returns none once a restored shard serves, because that may have new children.
func (d *deleteFirstDriver) findOrphans(ctx context.Context) ([]string, error) {
	present, err := d.cluster.Conn.AllKeyspaces(ctx)
	if err != nil {
		return nil, err
	}
	names := d.plan.orphans(present)
	if len(names) == 0 {
		return nil, nil
	}
	if err := d.upload.query(ctx); err != nil || d.servesRestoredRows() { // after the list, since another run may be ahead
		return nil, err
	}
	home := d.plan.keyspaces[0].state
	stillHidden := home.ID == d.upload.id && home.Unfinished()
	if !stillHidden {
		return nil, advice.Refuse("see `tagma events`", "another command has ended the restore")
	}
	return names, nil
}

func (d *deleteFirstDriver) deleteOrphan(ctx context.Context, name string) error {
	conn := d.cluster.Conn
	s, err := conn.Directory(ctx)
	if err != nil {
		return err
	} else if s.Head.Threshold > 1 {
		return advice.Refuse("", "the table has split since the restore was approved, so the operators must first delete its shard %q with `tagma keyspace delete`", name)
	}
	p, err := conn.Approve(s, &directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: []byte(name)}, conn.Key())
	if err != nil {
		return err
	}
	return conn.Submit(ctx, p)
}
