package cli

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/tool/etcdmigrate"
	"github.com/tagma-db/tagma/internal/tool/recovercmd"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
)

const (
	importTimeout    = time.Minute
	skipHistoryUsage = "import only the current keys, with their revisions, and no older versions"
)

func (a *app) snapshotCmd() *cobra.Command {
	cmd := groupCmd("snapshot", "Save a keyspace in etcd's snapshot format")
	var withPassword bool
	save := a.leaf("save FILE", "Save the current keys, leases and users to a file for tagma restore or etcdutl", "shop.db", func(cmd *cobra.Command, c *client.Client, args []string) error {
		if _, err := os.Stat(args[0]); err == nil {
			return usage("name another file", "%s exists", args[0])
		}
		var rootPassword string
		if withPassword {
			var err error
			if rootPassword, err = a.password(cmd.Context(), "password for root in etcd: "); err != nil {
				return err
			} else if rootPassword == "" {
				return usage("enter one at the prompt or on standard input", "the password is empty")
			}
		}
		revision, err := etcdmigrate.Save(cmd.Context(), c, args[0], rootPassword)
		if err != nil {
			return err
		}
		return a.tell(&struct {
			Header *jsonHeader `json:"header"`
			File   string      `json:"file"`
		}{a.header(c, revision), args[0]}, "Snapshot saved at %s, revision %d", args[0], revision)
	})
	save.Long = `Save writes the keys of one revision and their leases to a file in etcd's format, for
tagma restore or etcdutl snapshot restore. The file has no earlier history. Unlike a
backup, it carries no signatures that prove its content.

The file also has the users, the roles and the authentication state, but no passwords.
To log in to an etcd that is restored from it, give root one with --etcd-password. A user
without the root role cannot list the others, so such a user's file has only root.

After a restore, the leases start again with their full TTL. A lease that expires while
the file is written gets a TTL of one minute in it. If the history is compacted meanwhile,
the command moves on to a later revision, which takes as much space again in TMPDIR.`
	save.Flags().BoolVar(&withPassword, "etcd-password", false, "read from standard input the password that root gets in an etcd restored from the file")
	cmd.AddCommand(save)
	return cmd
}

const programRestoreHelp = `Restore creates a new cluster in --dir from the directory or s3:// URL of a backup.
The new cluster has new node keys and refuses the old one's nodes. This needs the
old cluster's operator directory. The versions of a machine.Bumper then jump far
ahead, so that none is used twice.

With --keyspace, it restores only that keyspace into the running cluster in --dir. This
needs a machine.Restorer, the approval of the operators, and --yes if the target has data.
If the upload is interrupted, run the command again within 10 minutes.

` + recovercmd.ApprovalHelp

const programRestoreExamples = `  tagma restore backup-monday --dir shop2 --operator shop/operator
  tagma restore backup-monday --keyspace billing --dir shop`

func (a *app) restoreCmd() *cobra.Command {
	var r recovercmd.NewCluster
	var flags importFlags
	var part node.KeyspaceRestore
	var dryRun dryRunFlags
	cmd := &cobra.Command{
		Use:   "restore FILE|BACKUP",
		Short: "Restore a snapshot, a keyspace or table of a backup, or a whole backup",
		Long: `Given a file, restore its keys, revisions, history, leases, users and roles into an
empty keyspace. The file comes from tagma snapshot save or etcdctl snapshot save, or is
member/snap/db of a stopped etcd. It is checked before anything is written. If the
restore is interrupted, run it again: it continues where it stopped.

Given the directory or s3:// URL of a backup, create a new cluster in --dir from that state.
The new cluster has new node keys and refuses the old one's nodes. This needs the
old cluster's operator directory, and the program which runs its nodes.

` + keyspaceRestoreHelp + `

` + dryRunHelp + `

` + recovercmd.BumpHelp + `
A restore always counts as such a loss; tagma import etcd keeps the revision.

` + recovercmd.ApprovalHelp,
		Example: `  tagma restore shop.db
  tagma restore shop.db --keyspace shop
  tagma restore shop.db --bump-revision 1000000000 --mark-compacted
  tagma restore backup-monday --dir shop2 --operator shop/operator
  tagma restore backup-monday --keyspace billing --dir shop
  tagma restore backups --table orders --dry-run --save later.jsonl --dir shop
  tagma restore backups --table orders --as orders-monday --dir shop`,
		Args: args(1, 1, "a file or a directory"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if part.Anchor, err = givenAnchor(cmd); err != nil {
				return err
			}
			if in, err := newInvocation(cmd, a.line, args); err == nil && restoresKeyspace(in) {
				part.Backup, part.Propose, part.Proposals = args[0], r.Propose, r.Proposals
				return a.restoreKeyspace(cmd.Context(), in, part, dryRun)
			}
			if info, err := os.Stat(args[0]); node.IsBackupURL(args[0]) || err == nil && info.IsDir() {
				r.From, r.Dir, a.createsDir = args, a.dir, true
				return a.restoreBackup(cmd.Context(), &r, part.Anchor, part.Identities)
			} else if errors.Is(err, fs.ErrNotExist) {
				return advice.Wrap(err, "name a snapshot file or the directory of a backup", "%s does not exist", args[0])
			}
			revisions, err := r.Bump.Revisions()
			if err != nil {
				return err
			}
			flags.bump = revisions.Bump(true, time.Now())
			return a.with(func(c *client.Client) error { return a.restore(cmd.Context(), c, args[0], flags) })
		},
	}
	a.clusterFlags(cmd, importTimeout)
	cmd.Flags().BoolVar(&flags.skipHistory, "skip-history", false, skipHistoryUsage+"; for a snapshot")
	acceptWithAuth(cmd)
	cmd.Flags().BoolVar(&flags.finish, "finish", false, finishUsage+"; for a snapshot")
	cmd.Flags().StringVar(&r.Operator, "operator", "operator", "`directory` with the operator's key, for a backup")
	cmd.Flags().StringArrayVar(&r.Members, "node", nil, "`HOST[:PORT][@ZONE]` of a new node, for a backup; repeat for each (default: the old addresses)")
	cmd.Flags().String("anchor", "", backupAnchorUsage)
	backupIdentityFlag(cmd, &part.Identities)
	addJobsFlag(cmd)
	keyspaceRestoreFlags(cmd, &part)
	dryRun.register(cmd)
	r.ApprovalFlags(cmd)
	return cmd
}

// restore imports a snapshot file.
func (a *app) restore(ctx context.Context, c *client.Client, path string, flags importFlags) error {
	im := etcdmigrate.NewImporter(c)
	defer im.Close()
	return a.fill(ctx, c, im, path, flags)
}

// fill runs an importer over a snapshot file, and prints its progress and result.
func (a *app) fill(ctx context.Context, c *client.Client, im *etcdmigrate.Importer, path string, flags importFlags) error {
	s, err := etcdmigrate.OpenSnapshot(path)
	if err != nil {
		return err
	}
	defer s.Close()
	began, bar := time.Now(), newProgress(a.err, "change", 0)
	if a.format != "json" {
		im.Progress = func() { bar.add(int64(im.Changes()), 0) }
	}
	im.Finish = flags.finish
	err = im.Restore(ctx, s, flags.skipHistory)
	bar.end()
	if a.format != "json" {
		noteImportedAuth(bar, im.AuthReport())
	}
	revision := s.Revision
	if err == nil && flags.bump != (machine.Bump{}) {
		revision, err = im.Bump(ctx, flags.bump)
	}
	if err != nil {
		return err
	}
	if revision != s.Revision {
		a.notice("revisions continue after %d", revision)
	}
	return a.tell(&struct {
		Header       *jsonHeader             `json:"header"`
		Changes      int                     `json:"changes"`
		Auth         *etcdmigrate.AuthReport `json:"auth,omitempty"`
		NextRevision int64                   `json:"next_revision"`
	}{a.header(c, s.Revision), im.Changes(), im.AuthReport(), revision + 1}, "%d changes up to revision %d restored in %.1f s", im.Changes(), s.Revision, time.Since(began).Seconds())
}
