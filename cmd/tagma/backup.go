package main

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/internal/tool/recovercmd"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/storage"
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

With --incremental, BACKUP-DIR holds a series of backups that share unchanged data. Its
files never change, so any tool can copy them to object storage. Commands that take a
backup take BACKUP-DIR for the newest, or BACKUP-DIR/NAME.

With two arguments it copies the newest stable checkpoint of a stopped node, in a cluster
of one group. For a custom state machine, call node.WriteBackup from its program.`,
		Example: `  tagma backup backup-monday --dir shop
  tagma backup backups --incremental --dir shop
  tagma backup shop/node-2 backup-tuesday
  tagma verify backup-monday
  tagma restore backup-monday --dir shop2 --operator shop/operator   # a new cluster with that state`,
		Args: args(1, 2, "a directory to create, optionally after that of a stopped node"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			to := filepath.Clean(args[len(args)-1])
			if incremental {
				return a.backupIncremental(cmd.Context(), options, to)
			} else if node.IsBackupSeries(to) {
				return usage("add --incremental, or name a new directory", "%s holds a series of backups", to)
			} else if _, err := os.Lstat(to); err == nil && !files.IsEmptyVolume(to) {
				return usage("name a new one", "%s exists", to)
			}
			outcome.Watch(cmd.Context(), to)
			var s *node.Salvaged
			if len(args) == 2 {
				s, err = node.WriteBackup(nil, args[0], to)
			} else {
				s, err = a.backupCluster(cmd.Context(), options, to)
			}
			if err != nil {
				return err
			}
			a.noteUnrecorded(s)
			return a.tellBackup(to, s)
		},
	}
	a.adminFlags(cmd, operatorTimeout)
	cmd.Flags().BoolVar(&incremental, "incremental", false, "add the backup to the series in BACKUP-DIR, and write only what has changed")
	cmd.Flags().BoolVar(&options.AllowPartialTransactions, "allow-partial-transactions", false, "hold no transaction across keyspaces back, although the backup may then have half of one")
	cmd.AddCommand(a.backupListCmd(), a.backupPruneCmd())
	return cmd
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
func (a *app) restoreBackup(ctx context.Context, r *recovercmd.NewCluster, anchor *client.TrustAnchor) error {
	to, err := r.Target(ctx)
	if err != nil {
		return err
	}
	to.Anchor = anchor
	s, err := node.Restore(nil, r.From[0], to)
	if err != nil {
		return founding.AsUsage(err)
	}
	r.Notes = append(backupGaps(s), recovercmd.Notes(s)...)
	if a.format == "json" && s.Created != nil {
		return writeJSON(a.out, struct {
			initReport
			Notes []string `json:"notes,omitempty"`
		}{reportInit(r.Dir, s.Created), r.Notes})
	}
	a.notices(r.Notes)
	return a.program().TellSuccessor(r, s)
}

const backupAnchorUsage = "accept only a backup taken after this `file` from tagma receipt anchor"

func (a *app) verifyCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify BACKUP-DIR",
		Short: "Verify a backup against its quorum certificate",
		Long: `Verify trusts nothing in a backup but the cluster's identity, which it prints: compare
it with that of tagma status. Exit code 4 means that the backup is corrupt or forged.
With --anchor, node keys that were retired before the anchor cannot forge it either.

Given a series of incremental backups, it checks the files of all of them, names those that
are missing or damaged, and verifies the newest. Name BACKUP-DIR/NAME to verify another.`,
		Example: "  tagma verify backup-monday\n  tagma verify backups",
		Args:    args(1, 1, "a backup directory"),
		RunE: func(cmd *cobra.Command, args []string) error {
			anchor, err := givenAnchor(cmd)
			if err != nil {
				return err
			}
			return a.verifyBackup(args[0], anchor)
		},
	}
	cmd.Flags().String("anchor", "", backupAnchorUsage)
	return cmd
}

func (a *app) verifyBackup(dir string, anchor *client.TrustAnchor) (err error) {
	if _, err := os.Stat(dir); err != nil {
		return err
	}
	if node.IsBackupSeries(dir) {
		dir, err = a.checkSeries(dir)
	}
	var s *node.Salvaged
	if err == nil {
		s, err = node.Restore(nil, dir, node.NewCluster{DryRun: true, Anchor: anchor})
	}
	if errors.Is(err, storage.ErrFull) {
		return err
	} else if errors.Is(err, syscall.EROFS) || errors.Is(err, fs.ErrPermission) {
		return advice.Wrap(err, "verify reads it and writes a copy next to it; check the permissions, or copy it to a writable disk", "cannot verify the backup: %v", err)
	} else if err != nil {
		if a.format == "json" {
			err = writeJSON(a.out, map[string]any{"format": 1, "proven": false, "why": err.Error()})
		} else {
			err = printLine(a.out, "NOT PROVEN: %v", err)
		}
		return cmp.Or(err, errBad)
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
}

func newBackupReport(s *node.Salvaged) *backupReport {
	id := s.Genesis.ID()
	r := &backupReport{Format: 1, Proven: true, Cluster: hex.EncodeToString(id[:]), Slot: uint64(s.State.Seq), Root: hex.EncodeToString(s.State.Root[:]), Time: s.State.Time, Partial: s.PartialTransactions, Restoring: s.Restoring}
	for _, g := range s.Groups {
		r.Groups = append(r.Groups, savedGroup{g.Group, files.NewGenesisBase(g.State)})
	}
	return r
}

// tellBackup says whose state a backup is, which was verified.
func (a *app) tellBackup(dir string, s *node.Salvaged) error {
	a.notices(backupGaps(s))
	return a.tell(newBackupReport(s), "%s", describeBackup(dir, s))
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
