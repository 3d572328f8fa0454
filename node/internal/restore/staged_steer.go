package restore

import (
	"context"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/node/internal/remote"
)

const (
	idleLimit = directory.RestoreIdleLimit * time.Millisecond
	// slowestSwitch is the bytes per second for which the command waits, beyond its timeout.
	slowestSwitch = 1 << 20
)

// stagedRestore steers and watches an approved directory.StageRestore at group 0, which leads it.
type stagedRestore struct {
	cluster *remote.Cluster
	id      wire.Digest
}

// steer asks group 0 to renew, complete or cancel the restore. Only the directory shows what has come of that.
func (r stagedRestore) steer(ctx context.Context, action directory.RestoreAction) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, cancel := sshagent.WithTimeout(ctx, r.cluster.Timeout)
	defer cancel()
	_, err := r.cluster.Conn.Do(ctx, 0, &control.SteerRestore{ID: r.id, Action: action})
	return err
}

// whileRenewed keeps the restore from cancelling itself until work returns.
func (r stagedRestore) whileRenewed(ctx context.Context, work func() error) error {
	if err := r.steer(ctx, directory.RenewRestore); err != nil {
		return err
	}
	var renewer sync.WaitGroup
	defer renewer.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	renewer.Go(func() {
		for async.Sleep(ctx, idleLimit/10) {
			_ = r.steer(ctx, directory.RenewRestore) // the upload fails if that has mattered
		}
	})
	return work()
}

// pastUpload reports whether the restore is known to take no more pages, because it was cancelled
// or another run has sent them.
func (r stagedRestore) pastUpload(ctx context.Context) bool {
	s, err := r.cluster.Conn.Directory(ctx)
	return err == nil && s.Restore != nil && (s.Restore.ID != r.id || s.Restore.Phase != directory.RestoreUploading)
}

// await returns the directory's restore once this one has ended. That may be a later one.
func (r stagedRestore) await(ctx context.Context, bytes int64) (*directory.StagedRestore, error) {
	deadline := time.Now().Add(r.cluster.Timeout + directory.RestoreCloseLimit*time.Millisecond + time.Duration(bytes/slowestSwitch)*time.Second)
	for range async.Attempts(ctx, firstRestorePause, lastRestorePause) {
		switch s, err := r.cluster.Conn.Directory(ctx); {
		case err != nil:
			return nil, err
		case s.Restore == nil:
			return nil, advice.Refuse("repeat the command", "a recovery of the cluster has lost the restore")
		case !s.Restore.Running() || s.Restore.ID != r.id:
			return s.Restore, nil
		case time.Now().After(deadline):
			return nil, advice.Refuse("try again when `tagma status` no longer shows it", "the restore of %q is still %s", s.Restore.Target, s.Restore.Phase)
		}
	}
	return nil, ctx.Err()
}

// cancel fails if the switch is decided first.
func (r stagedRestore) cancel(ctx context.Context) error {
	if err := r.steer(ctx, directory.CancelRestore); err != nil {
		return err
	}
	s, err := r.cluster.Conn.Directory(ctx)
	if err == nil && (s.Restore == nil || s.Restore.ID != r.id || s.Restore.Phase != directory.RestoreCancelled) {
		return advice.Refuse("see `tagma events --kind recovery`", "the restore was already decided, and ends by itself")
	}
	return err
}

// cancelRunning cancels the cluster's last restore, which may be nil, if that is the target's and has not ended.
// It needs no backup.
func (x *keyspaceRestore) cancelRunning(ctx context.Context, last *directory.StagedRestore) error {
	if !last.Running() || last.Target != string(x.command.Target) { // the target may be in use, so do not advise deleting it
		return advice.Refuse("give the names of the interrupted command; `tagma events --kind recovery` shows whether that has begun or finished",
			"%s has no running restore", x.targetName())
	}
	return stagedRestore{x.cluster, last.ID}.cancel(ctx)
}

// awaitRunning waits for the cluster's last restore, which may be nil, if that is past its upload. Its target
// may be half replaced, and it ends without a command.
func (x *keyspaceRestore) awaitRunning(ctx context.Context, last *directory.StagedRestore) (err error) {
	if last.Running() && last.Phase != directory.RestoreUploading {
		x.earlier, err = stagedRestore{x.cluster, last.ID}.await(ctx, 0)
	}
	return err
}
