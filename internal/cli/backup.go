package cli

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/internal/tool/recovercmd"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/node/s3"
)

func (a *app) backupCmd() *cobra.Command {
	var incremental bool
	var options node.BackupOptions
	cmd := &cobra.Command{
		Use:   "backup [NODE-DIR] BACKUP-DIR",
		Short: "Write a verifiable backup of a running cluster, or from a stopped node",
		Long: `Backup copies all keyspaces, with history, leases and users. It includes each group's
quorum certificate, so a faulty node cannot forge a backup. It includes no private keys.

With one argument it backs up the running cluster in --dir, whatever its state machine.
That needs a key with the backup right, or an operator's while the threshold is 1.
The backup has every write that was acknowledged before it began. It has each transaction
across keyspaces in full or not at all, so new ones wait until every group has a checkpoint.

With --incremental, BACKUP-DIR holds a series of backups that share unchanged data.
Commands that take a backup take BACKUP-DIR for the newest, or BACKUP-DIR/NAME.
It reads back what it has written, and a share of the older files, so that any 24 backups
check the whole series. Exit code 4 means that the new backup is intact, but the series is not.
A cluster that was restored or rebuilt continues the series of the old one, with a full copy,
unless the old one has taken a backup since.

In every command, BACKUP-DIR may be s3://BUCKET/PREFIX. The endpoint, region and credentials
come from AWS's variables and files. Such a backup, or an encrypted one, needs space in TMPDIR.

With two arguments it copies the newest stable checkpoint of a stopped node, in a cluster
of one group. That needs the program which runs the node.`,
		Example: `  tagma backup backup-monday --dir shop
  tagma backup backups --incremental --dir shop
  tagma backup s3://backups/shop --incremental --encrypt-to age1... --dir shop
  tagma backup shop/node-2 backup-tuesday
  tagma verify backup-monday
  tagma restore backup-monday --dir shop2 --operator shop/operator`,
		Args: args(1, 2, "a directory to create, optionally after that of a stopped node"),
		RunE: func(cmd *cobra.Command, args []string) error {
			to := args[len(args)-1]
			if !node.IsBackupURL(to) {
				to = filepath.Clean(to)
			}
			if incremental {
				return a.backupIncremental(cmd.Context(), options, to)
			}
			return a.backupOnce(cmd.Context(), options, args[:len(args)-1], to)
		},
	}
	a.adminFlags(cmd, operatorTimeout)
	cmd.Flags().BoolVar(&incremental, "incremental", false, "add the backup to the series in BACKUP-DIR, and fetch and write only what has changed")
	cmd.Flags().BoolVar(&options.AllowPartialTransactions, "allow-partial-transactions", false, "hold no transaction across keyspaces back, although the backup may then have half of one")
	cmd.Flags().StringArrayVar(&options.EncryptTo, "encrypt-to", nil, "encrypt the backup to this age public key, the `recipient`; may be repeated")
	cmd.Flags().StringVar(&options.CacheDir, "cache-dir", "", "`directory` with the keys and hashes of a series' last backup (default: ~/.cache/tagma)")
	addJobsFlag(cmd)
	cmd.AddCommand(a.backupListCmd(), a.backupPruneCmd())
	return cmd
}

// withBucketWarnings returns a context under which each warning about a bucket is printed once.
func (a *app) withBucketWarnings(ctx context.Context, cmd *cobra.Command) context.Context {
	var told sync.Map
	return s3.WithWarnings(ctx, func(warning string) {
		if _, repeated := told.LoadOrStore(warning, true); !repeated {
			a.warn(cmd, oneLine(warning))
		}
	})
}

// backupOnce takes a backup that is not incremental, of a stopped node if one is named.
func (a *app) backupOnce(ctx context.Context, b node.BackupOptions, stopped []string, to string) (err error) {
	switch _, missing := os.Lstat(to); {
	case node.IsBackupURL(to), len(b.EncryptTo) > 0: // an interrupted attempt may be there, which only the backup itself can tell
	case node.IsBackupSeries(to):
		return usage("add --incremental, or name a new directory", "%s holds a series of backups", to)
	case missing == nil && !files.IsEmptyVolume(to):
		return usage("name a new one", "%s exists", to)
	}
	outcome.Watch(ctx, to)
	var s *node.Salvaged
	if len(stopped) > 0 {
		s, err = node.WriteBackupWith(ctx, a.machine, stopped[0], to, b)
	} else {
		s, err = a.backupCluster(ctx, b, to)
	}
	if err != nil {
		return err
	}
	outcome.Changed(ctx, to)
	a.noteUnrecorded(s)
	return a.tellBackup(to, s)
}

func (a *app) backupCluster(ctx context.Context, b node.BackupOptions, to string) (_ *node.Salvaged, err error) {
	if b.Progress, err = a.beginBackup(ctx); err != nil {
		return nil, err
	}
	return b.Full(ctx, a.adminOptions(""), to)
}

func (a *app) noteUnrecorded(s *node.Salvaged) {
	if s.Unrecorded != nil {
		a.notice("warning: the backup is complete, but `tagma doctor` and the alert may not count it: %s", oneLine(s.Unrecorded.Error()))
	}
}

// partialBackup warns of a backup that was taken without a hold on transactions.
const partialBackup = "warning: the backup was taken without holding transactions back, so it may have a transaction in only some of its keyspaces"

// backupGaps warns of what a backup lacks.
func backupGaps(s *node.Salvaged) (notes []string) {
	if s.PartialTransactions {
		notes = append(notes, partialBackup)
	}
	for _, name := range s.Restoring {
		notes = append(notes, fmt.Sprintf("warning: the backup lacks %q, whose restore was unfinished; keep an earlier backup until that restore has finished", name))
	}
	return notes
}

func (a *app) notices(notes []string) {
	for _, note := range notes {
		a.notice("%s", note)
	}
}

// beginBackup returns the function that shows the progress of an online backup.
func (a *app) beginBackup(ctx context.Context) (func(node.BackupProgress), error) {
	// Connecting once explains a wrong --dir, and notices an upgrade that admits the operator.
	if err := a.withConn("", func(conn *admin.Conn) error { _, err := conn.Latest(ctx); return err }); err != nil {
		return nil, err
	}
	shown := time.Now()
	return func(p node.BackupProgress) {
		switch {
		case p.Moves == 0 && p.Copied == p.Groups:
			a.notice("copied %.1f MB; verifying", float64(p.Bytes)/1e6)
		case time.Since(shown) < 2*time.Second:
			return
		case p.Moves > 0:
			a.notice("waiting for moves to finish: %d left", p.Moves)
		default:
			a.notice("%d of %d groups copied, %.1f MB", p.Copied, p.Groups, float64(p.Bytes)/1e6)
		}
		shown = time.Now()
	}, nil
}

// savedGroup is a group in the JSON output of backup and verify.
type savedGroup struct {
	Group uint64 `json:"group"`
	*files.GenesisBase
}

// restoreBackup makes a new cluster that goes on from a backup.
func (a *app) restoreBackup(ctx context.Context, r *recovercmd.NewCluster, anchor *client.TrustAnchor, identities []string) error {
	to, err := r.Target(ctx)
	if err != nil {
		return err
	}
	to.Anchor, to.Identities = anchor, identities
	s, err := node.RestoreContext(ctx, a.machine, r.From[0], to)
	if err != nil {
		return founding.AsUsage(err)
	}
	r.Notes = append(backupGaps(s), r.Describe(s)...)
	if a.format == "json" && s.Created != nil {
		return a.writeReport(struct {
			initReport
			Notes []string `json:"notes,omitempty"`
		}{reportInit(r.Dir, s.Created), r.Notes})
	}
	a.notices(r.Notes)
	return a.program().TellSuccessor(r, s)
}

const backupAnchorUsage = "accept only a backup taken after this `file` from tagma receipt anchor"

func backupIdentityFlag(cmd *cobra.Command, into *[]string) {
	cmd.Flags().StringArrayVar(into, "identity", nil, "`file` with the age secret key of an encrypted backup; may be repeated")
}

func (a *app) verifyCmd() *cobra.Command {
	var identities []string
	var list bool
	cmd := &cobra.Command{
		Use:   "verify BACKUP-DIR",
		Short: "Verify a backup against its quorum certificate",
		Long: `Verify trusts nothing in a backup but the cluster's identity, which it prints: compare
it with that of tagma status. Exit code 4 means that the backup is corrupt or forged.
With --anchor, node keys that were retired before the anchor cannot forge it either.

Given a series of incremental backups, it checks the files of all of them, names those that
are missing or damaged, and verifies the newest. Name BACKUP-DIR/NAME to verify another.
It notes corrupt files in the series, so that the next backup does without them.
A series that has a backup of an unrelated cluster fails.

With --list it also prints the backup's keyspaces and tables, by the names that
tagma restore takes with --keyspace and --table.`,
		Example: "  tagma verify backup-monday\n  tagma verify backups --list\n  tagma verify s3://backups/shop --identity backup.key",
		Args:    args(1, 1, "a backup directory"),
		RunE: func(cmd *cobra.Command, args []string) error {
			anchor, err := givenAnchor(cmd)
			if err != nil {
				return err
			}
			return a.verifyBackup(cmd.Context(), args[0], node.NewCluster{DryRun: true, ListContents: list, Anchor: anchor, Identities: identities})
		},
	}
	cmd.Flags().String("anchor", "", backupAnchorUsage)
	cmd.Flags().BoolVar(&list, "list", false, "also list the keyspaces and tables in the backup")
	backupIdentityFlag(cmd, &identities)
	addJobsFlag(cmd)
	return cmd
}

// proveDir verifies a backup, or a series and its newest backup, whose path it returns.
func (a *app) proveDir(ctx context.Context, dir string, dry node.NewCluster) (_ string, s *node.Salvaged, err error) {
	if node.IsBackupSeries(dir) {
		newest, err := checkSeries(ctx, dir)
		if err != nil {
			return "", nil, err
		} else if newest != "" {
			a.notice("every file of the series matches its checksum; verifying the newest backup")
		}
		dir = filepath.Join(dir, newest)
	}
	s, err = node.RestoreContext(ctx, nil, dir, dry)
	return dir, s, err
}

// proveURL is proveDir in the opposite order, so that a wrong identity costs no download.
func proveURL(ctx context.Context, url string, dry node.NewCluster) (string, *node.Salvaged, error) {
	s, err := node.RestoreContext(ctx, nil, url, dry)
	if err != nil && !errors.Is(err, node.ErrBackupInaccessible) && node.IsBackupSeries(url) {
		_, damage := checkSeries(ctx, url) // it names all the backups that are affected
		err = cmp.Or(damage, err)
	}
	if err != nil {
		return "", nil, err
	}
	if name := path.Base(s.Newest.Dir); path.Base(url) != name {
		_, err = checkSeries(ctx, url, name)
	}
	return s.Newest.Dir, s, err
}

func (a *app) verifyBackup(ctx context.Context, dir string, dry node.NewCluster) error {
	prove := a.proveDir
	if node.IsBackupURL(dir) {
		prove = proveURL
	} else if _, err := os.Stat(dir); err != nil {
		return err
	}
	given := dir
	dir, s, err := prove(ctx, given, dry)
	if errors.Is(err, fs.ErrNotExist) && node.IsBackupSeries(given) { // the series lacks no file, so a prune has deleted that backup
		a.notice("the backup was deleted meanwhile; starting again")
		dir, s, err = prove(ctx, given, dry)
	}
	if errors.Is(err, storage.ErrFull) || errors.Is(err, node.ErrBackupInaccessible) || errors.As(err, new(*advice.UsageError)) {
		return err
	} else if errors.Is(err, syscall.EROFS) || errors.Is(err, fs.ErrPermission) {
		return advice.Wrap(err, "verify reads it and writes a copy next to it, or in TMPDIR if it is encrypted or in S3; check the permissions, or copy it to a writable disk", "cannot verify the backup: %v", err)
	} else if err != nil {
		if a.format == "json" {
			err = writeJSON(a.out, map[string]any{"format": 1, "proven": false, "why": err.Error()})
		} else {
			err = printLine(a.out, "NOT PROVEN: %v", err)
		}
		return cmp.Or(err, errBad)
	}
	if len(dry.Identities) > 0 && !s.Encrypted {
		a.notice("warning: the backup is not encrypted, so --identity was not used")
	}
	return a.tellBackup(dir, s)
}

// backupReport is the JSON output of backup and verify.
type backupReport struct {
	Format  int          `json:"format"`
	Proven  bool         `json:"proven"`
	Cluster string       `json:"cluster"`
	Slot    uint64       `json:"slot"`
	Root    string       `json:"root"`
	Time    int64        `json:"time_ms"`
	Groups  []savedGroup `json:"groups"`
	Backup  string       `json:"backup,omitempty"`        // the path of a new incremental backup
	Written int64        `json:"written_bytes,omitempty"` // by that backup
	Partial bool         `json:"partial_transactions,omitempty"`

	Restoring []string `json:"unfinished_restores,omitempty"`
	Encrypted bool     `json:"encrypted,omitempty"`
	Damage    []string `json:"damage,omitempty"` // in other backups of the series

	Contents []savedDataset `json:"contents,omitzero"` // with --list
	Unnamed  int            `json:"unnamed_keyspaces,omitempty"`
}

// savedDataset is a keyspace or table in the JSON output of verify.
type savedDataset struct {
	Keyspace string `json:"keyspace"`
	Table    string `json:"table,omitempty"`
	Bytes    int64  `json:"bytes"`
}

func newBackupReport(s *node.Salvaged) *backupReport {
	id := s.Genesis.ID()
	r := &backupReport{Format: 1, Proven: true, Cluster: hex.EncodeToString(id[:]), Slot: uint64(s.State.Seq), Root: hex.EncodeToString(s.State.Root[:]), Time: s.State.Time, Partial: s.PartialTransactions, Restoring: s.Restoring, Encrypted: s.Encrypted}
	for _, g := range s.Groups {
		r.Groups = append(r.Groups, savedGroup{g.Group, files.NewGenesisBase(g.State)})
	}
	return r
}

// tellBackup says whose state a backup is, which was verified.
func (a *app) tellBackup(dir string, s *node.Salvaged) error {
	a.notices(backupGaps(s))
	report := newBackupReport(s)
	if s.Contents == nil {
		return a.tell(report, "%s", describeBackup(dir, s))
	}
	var text listing
	text.line("%s\n", describeBackup(dir, s))
	text.line("KEYSPACE\tTABLE\tSIZE")
	report.Contents, report.Unnamed = []savedDataset{}, s.Contents.Unnamed
	for _, d := range s.Contents.Datasets {
		report.Contents = append(report.Contents, savedDataset(d))
		text.line("%s\t%s\t%s", displayName(d.Keyspace), cmp.Or(displayName(d.Table), "-"), health.Bytes(d.Bytes))
	}
	if report.Unnamed > 0 {
		text.line("\nKeyspaces that are not listed: %d. Protocol version 1 stored only a hash of each name, but restore finds them by name.", report.Unnamed)
	}
	return a.printListing(&text, report)
}

func describeBackup(dir string, s *node.Salvaged) string {
	oldest := s.State.Time
	for _, g := range s.Groups {
		oldest = min(oldest, g.State.Time)
	}
	when := time.UnixMilli(oldest).UTC().Format(time.RFC3339)
	if len(s.Restoring) > 0 {
		dir = fmt.Sprintf("except for %q, %s", s.Restoring, dir)
	}
	if len(s.Groups) > 1 {
		return fmt.Sprintf("%s holds every keyspace of cluster %q (%s) in %d groups, as of %s or later; a quorum of each signed it", dir, s.Genesis.Name, s.Genesis.ID(), len(s.Groups), when)
	}
	return fmt.Sprintf("%s holds the state of cluster %q (%s) after slot %d, of %s; a quorum signed it", dir, s.Genesis.Name, s.Genesis.ID(), s.State.Seq, when)
}
