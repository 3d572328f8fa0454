package restore

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/node/internal/backup"
	"github.com/tagma-db/tagma/node/internal/remote"
	"github.com/tagma-db/tagma/node/internal/scratch"
)

// Run restores a keyspace or a table of a backup into the running cluster, or
// continues an interrupted restore of it. o has an operator's key.
func Run(ctx context.Context, o client.Options, r KeyspaceRestore) (*RestoredKeyspace, error) {
	source, target, err := r.names()
	if err != nil {
		return nil, err
	}
	if err := r.checkOptions(); err != nil {
		return nil, err
	}
	c, err := remote.Dial(o)
	if err != nil {
		return nil, err
	}
	defer c.Conn.Close()
	x := &keyspaceRestore{KeyspaceRestore: r, cluster: c, options: o, command: &directory.RestoreKeyspaces{Source: []byte(source), Target: []byte(target), Table: r.Table != ""}}
	x.upload = &upload{cluster: c, plan: &x.plan, progress: r.Progress}
	s, err := x.checkCluster(ctx)
	if err != nil {
		return nil, err
	}
	if r.Cancel {
		err = x.cancelRunning(ctx, s.Restore)
	} else if err = x.awaitRunning(ctx, s.Restore); err == nil {
		err = withWorkDirectory(r.Backup, func(work string) error { return x.restoreIn(ctx, work) })
	}
	if err != nil {
		return nil, err
	}
	return &x.result, nil
}

// keyspaceRestore is one call of Run.
type keyspaceRestore struct {
	KeyspaceRestore
	cluster *remote.Cluster
	options client.Options              // of that connection; Dir is the operator's directory
	command *directory.RestoreKeyspaces // names the source, the target and the plan's root
	plan    restorePlan
	upload  *upload // of that plan
	result  RestoredKeyspace

	stopsDeletions bool // the plan removes a DynamoDB table's TTL or its mark of deletion

	earlier  *directory.StagedRestore // what awaitRunning found at the end of its wait; nil if it did not wait
	wasEmpty bool                     // the target was inspected, and had no data
	compared comparison               // zero if the target was not compared with the backup
	kept     keptAccess               // the users and roles that the plan has in place of the backup's, or nil

	keepsOwnAccess bool // those were read from the target in this run
}

// checkCluster fails early, before a large backup is read. It returns the cluster's directory.
func (x *keyspaceRestore) checkCluster(ctx context.Context) (*directory.Snapshot, error) {
	s, err := x.cluster.Conn.Directory(ctx)
	switch {
	case err != nil:
		return nil, err
	case !s.Head.IsOperator(x.cluster.Identity.Key()):
		return nil, advice.Refuse("name the operator directory with --operator", "a restore needs an operator's key")
	}
	return s, nil
}

// withWorkDirectory calls run with a scratch directory beside the backup, or in the system's
// temporary directory if it cannot create one there.
func withWorkDirectory(backupPath string, run func(work string) error) error {
	started := false
	err := scratch.With(backup.WorkNear(backupPath), func(work string) error {
		started = true
		return run(work)
	})
	readOnly := errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS)
	if readOnly && !started {
		return scratch.With(filepath.Join(os.TempDir(), "restore"), run)
	}
	return err
}

// restoreIn prepares the restore in a scratch directory, and then runs it.
func (x *keyspaceRestore) restoreIn(ctx context.Context, work string) (err error) {
	x.plan.spool, err = asowner.Create(filepath.Join(work, "pages"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, x.plan.spool.Close()) }()
	d, err := x.prepare(ctx, filepath.Join(work, "copies"))
	if errors.Is(ctx.Err(), context.Canceled) {
		return advice.Refuse("repeat the command to go on", "interrupted; this run has changed nothing (%w)", ctx.Err())
	} else if err != nil {
		return err
	}
	s, err := x.cluster.Conn.Directory(ctx) // again, because the preparation may have taken long
	if err != nil {
		return err
	}
	x.result.Threshold = s.Head.Threshold
	if x.DryRun != nil {
		return nil
	}
	x.result.Command = d.stageCommand().String()
	return d.run(ctx, s)
}

func causeOf(err error) string {
	cause, _ := advice.Split(err)
	return cause
}
