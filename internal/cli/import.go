package cli

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/tool/etcdmigrate"
)

func (a *app) importCmd() *cobra.Command {
	cmd := groupCmd("import", "Import keys from another store")
	cmd.AddCommand(a.importEtcdCmd())
	return cmd
}

func (a *app) importEtcdCmd() *cobra.Command {
	var from source
	var follow bool
	var flags importFlags
	cmd := &cobra.Command{
		Use:   "etcd (--endpoint HOST:PORT | --snapshot FILE)",
		Short: "Import keys from etcd, and optionally follow it until you switch over",
		Long: `Import an etcd's keys, leases, revisions and history into an empty keyspace. The
snapshot is checked against Tagma's limits before anything is written. If an import is
interrupted, run it again: it continues where it stopped. That is not possible once
another client has written to the keyspace, an imported lease has expired, or etcd has
compacted versions that the keyspace holds.

With --follow, later changes are copied until Ctrl-C. To switch over, stop etcd's
writers, wait until both stores report the same revision, press Ctrl-C and start the
gateway.

Users, roles and the authentication state are imported before the first key.
Only --etcd-user keeps its password; the command lists the users who need a new one, with
-w json in auth.need_password. A keyspace that has users or roles already gets none.
The role tagma:unfinished-import marks the keyspace until its keys are complete.

A key may have 8 KiB, and the puts of one revision 3,200 KiB together. The history can
differ from etcd's in two ways. An old version of a key may show no lease if that lease has
expired. A watch that starts exactly at the compacted revision misses that revision's
deletes if they exceed 3,200 KiB or 32,768 keys.`,
		Example: `  tagma import etcd --endpoint 127.0.0.1:2379 --follow
  tagma import etcd --endpoint https://10.0.0.5:2379 --cacert ca.pem --cert me.pem --cert-key me.key
  tagma import etcd --snapshot backup.db --keyspace registry`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if (from.URL == "") == (from.snapshot == "") {
				return usage("choose one", "exactly one of --endpoint and --snapshot is required")
			}
			if follow && from.snapshot != "" {
				return usage("use --endpoint, or omit --follow", "--follow needs a running etcd, not a snapshot")
			}
			withoutPassword := func(name string) string {
				return "use --etcd-user " + shell.Word(name) + " and enter the password at the prompt or on standard input"
			}
			if err := noPassword(from.login, withoutPassword); err != nil {
				return err
			}
			flags.finish = flags.finish || follow
			return a.with(func(c *client.Client) error {
				if from.snapshot != "" {
					return a.restore(cmd.Context(), c, from.snapshot, flags)
				}
				return a.importLive(cmd.Context(), c, &from, follow, flags)
			})
		},
	}
	a.clusterFlags(cmd, importTimeout)
	f := cmd.Flags()
	f.StringVar(&from.URL, "endpoint", "", "`address` or URL of a running etcd")
	f.StringVar(&from.snapshot, "snapshot", "", "`file` written by etcdctl snapshot save")
	f.BoolVar(&follow, "follow", false, "keep copying changes until Ctrl-C")
	f.BoolVar(&flags.skipHistory, "skip-history", false, skipHistoryUsage)
	acceptWithAuth(cmd)
	f.BoolVar(&flags.finish, "finish", false, finishUsage+"; --follow implies it")
	f.StringVar(&from.login, "etcd-user", "", "`name` of an etcd user with the root role; the password is read from standard input")
	f.StringVar(&from.CACert, "cacert", "", "CA `file` for verifying etcd's certificate")
	f.StringVar(&from.Cert, "cert", "", "TLS client certificate `file`")
	f.StringVar(&from.Key, "cert-key", "", "private key `file` of --cert")
	return cmd
}

// source is where an etcd is.
type source struct {
	etcdmigrate.Endpoint
	snapshot, login string
}

// importLive imports a snapshot of a running etcd and, with follow, its later changes.
func (a *app) importLive(ctx context.Context, c *client.Client, from *source, follow bool, flags importFlags) error {
	etcd, err := from.Source()
	if err == nil && from.login != "" {
		etcd.User = from.login
		etcd.Password, err = a.password(ctx, fmt.Sprintf("etcd password of %s: ", from.login))
	}
	if err != nil {
		return err
	}
	if follow {
		etcd.OnRetry = func(err error) {
			fmt.Fprintf(a.err, "\nreconnecting to %s: %s\n", from.URL, oneLine(err.Error()))
		}
	}
	dir, err := os.MkdirTemp("", "tagma-import-")
	if err != nil {
		return advice.Wrap(err, "set TMPDIR to a writable directory with space for it", "cannot store etcd's snapshot: %v", err)
	}
	defer asowner.RemoveAll(dir)
	path := filepath.Join(dir, "db")
	if err := etcd.Download(ctx, path); err != nil {
		return err
	}
	im := etcdmigrate.NewImporter(c)
	defer im.Close()
	im.Auth.User, im.Auth.Password = etcd.User, etcd.Password
	if err := a.fill(ctx, c, im, path, flags); follow && a.record.IsLostOutput(err) {
		return advice.Wrap(err, "repeat the command to follow", "the snapshot was imported, but later changes are not followed: %v", err)
	} else if err != nil || !follow {
		return err
	}
	im.Progress = func() { fmt.Fprintf(a.err, "\rrevision %d", im.Revision()) }
	err = im.Follow(ctx, etcd)
	fmt.Fprintln(a.err) // ends the line of progress
	if err == nil {
		fmt.Fprintf(a.err, "stopped following; the keyspace has etcd's data up to revision %d\n", im.Revision())
	}
	return err
}
