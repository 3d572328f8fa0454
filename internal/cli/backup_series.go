package cli

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/damage"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/node"
)

func (a *app) backupIncremental(ctx context.Context, b node.BackupOptions, dir string) (err error) {
	if b.Progress, err = a.beginBackup(ctx); err != nil {
		return err
	}
	watchSeries(ctx, dir)
	x, err := b.Incremental(ctx, a.adminOptions(""), dir)
	if err != nil {
		return err
	}
	outcome.Changed(ctx, dir)
	if x.Uncached != nil {
		a.notice("warning: %s", oneLine(x.Uncached.Error()))
	}
	for _, reason := range x.Unchecked {
		a.notice("warning: %s", oneLine(reason.Error()))
	}
	a.noteUnrecorded(x.Salvaged)
	a.notices(backupGaps(x.Salvaged))
	report := newBackupReport(x.Salvaged)
	report.Backup, report.Written = x.Path, x.Written
	var text strings.Builder
	for _, cause := range x.Damage {
		report.Damage = append(report.Damage, cause.Error())
		fmt.Fprintf(&text, "\nDAMAGED: %s", oneLine(cause.Error()))
	}
	if x.Damage != nil {
		fmt.Fprintf(&text, "\nThe series has damage, and the new backup does not depend on it. %s", describeDependants(ctx, dir))
	}
	return judged(x.Damage == nil, a.tell(report, "%s\nwrote %s%s", describeBackup(x.Path, x.Salvaged), health.Bytes(x.Written), text.String()))
}

// describeDependants says what to do about the backups that depend on damaged files. There may be none, as when the ledger was damaged.
func describeDependants(ctx context.Context, dir string) string {
	backups, err := node.ListBackupsContext(ctx, dir, false)
	if next := deleteDamaged(dir, backups); next != "" {
		return fmt.Sprintf("`tagma backup ls %s` shows the backups that do. Copy the files back, or %s.", shell.Path(dir), next)
	}
	if err != nil {
		return fmt.Sprintf("`tagma backup ls %s --check` shows the backups that do.", shell.Path(dir))
	}
	return fmt.Sprintf("No other is known to; `tagma backup ls %s --check` makes sure.", shell.Path(dir))
}

// deleteDamaged returns the step that deletes the damaged backups, or "" if there are none. A backup whose
// files merely cannot be read may be intact, so --damaged spares it, and the step is then no command to paste.
func deleteDamaged(dir string, backups []node.ListedBackup) (step string) {
	for _, b := range backups {
		switch {
		case damage.ProvesLoss(b.Damage):
			step = fmt.Sprintf("delete those backups with `tagma backup prune %s --damaged`", shell.Path(dir))
		case b.Damage != nil:
			return "name those backups to `tagma backup prune`, unless another user or a later release can read them"
		}
	}
	return step
}

func watchSeries(ctx context.Context, dir string) {
	outcome.Watch(ctx, dir, filepath.Join(dir, "parts"), filepath.Join(dir, "parts.age"))
}

// listedBackup is a backup in `backup ls -w json`.
type listedBackup struct {
	Name    string `json:"name"`
	Cluster string `json:"cluster"`
	Time    int64  `json:"time_ms"`
	Groups  int    `json:"groups"`
	Bytes   int64  `json:"bytes"`
	Written int64  `json:"written_bytes"`
	Damage  string `json:"damage,omitempty"`
	Partial bool   `json:"partial_transactions,omitempty"`

	UnfinishedRestore bool `json:"unfinished_restore,omitempty"`
	Encrypted         bool `json:"encrypted,omitempty"`
}

func (a *app) backupListCmd() *cobra.Command {
	var check bool
	cmd := &cobra.Command{
		Use:   "ls DIR",
		Short: "List the backups of a series",
		Long: `Ls lists the backups that tagma backup --incremental has written to DIR, oldest first.
SIZE counts all files that a backup needs, and ADDED those that it has written.
Exit code 4 means that a file is missing, has the wrong size or is known to be corrupt,
or that the series has a backup of an unrelated cluster.

With --check it reads every file now, which needs no decryption key. It notes the corrupt
ones in the series, so that the next backup does without them.`,
		Example: "  tagma backup ls backups\n  tagma backup ls s3://backups/shop --check",
		Args:    args(1, 1, "the directory of a series"),
		RunE:    func(cmd *cobra.Command, args []string) error { return a.listBackups(cmd.Context(), args[0], check) },
	}
	cmd.Flags().BoolVar(&check, "check", false, "compare every file with its checksum")
	return cmd
}

func (a *app) listBackups(ctx context.Context, dir string, check bool) error {
	backups, err := node.ListBackupsContext(ctx, dir, check)
	if err != nil {
		return err
	}
	report := struct {
		Format  int            `json:"format"`
		Backups []listedBackup `json:"backups"`
		Mixed   string         `json:"several_clusters,omitempty"`
	}{Format: 1, Backups: []listedBackup{}}
	var text listing
	text.line("NAME\tTIME\tGROUPS\tSIZE\tADDED\tFILES")
	intact := true
	for _, b := range backups {
		x := listedBackup{b.Name, hex.EncodeToString(b.Cluster[:]), b.Time, b.Groups, b.Bytes, b.Written, "", b.PartialTransactions, b.UnfinishedRestore, b.Encrypted}
		when, state := "-", "present"
		if b.Time != 0 {
			when = time.UnixMilli(b.Time).UTC().Format(time.RFC3339)
		}
		if b.Encrypted {
			state += ", encrypted"
		}
		if x.Partial {
			state += ", but may have half transactions"
		}
		if b.UnfinishedRestore {
			state += "; lacks the target of an unfinished restore"
		}
		if b.Damage != nil {
			x.Damage, state, intact = b.Damage.Error(), "DAMAGED: "+oneLine(b.Damage.Error()), false
		}
		if b.Mixed != nil && b.Groups > 0 {
			report.Mixed, state, intact = b.Mixed.Error(), fmt.Sprintf("%s; of cluster %s", state, b.Cluster), false
		} else if newest := backups[len(backups)-1]; b.Groups > 0 && newest.Groups > 0 && b.Cluster != newest.Cluster {
			state += fmt.Sprintf("; of the earlier cluster %s", b.Cluster)
		}
		report.Backups = append(report.Backups, x)
		text.line("%s\t%s\t%d\t%s\t%s\t%s", b.Name, when, b.Groups, health.Bytes(b.Bytes), health.Bytes(b.Written), state)
	}
	if len(backups) > 0 && backups[0].Unnoted != nil {
		a.notice("warning: the next backup may not know of the damage: %s", oneLine(backups[0].Unnoted.Error()))
	}
	if next := deleteDamaged(dir, backups); next != "" {
		a.notice("copy the damaged files back, or take a backup and %s", next)
	}
	if report.Mixed != "" {
		a.notice("warning: %s", oneLine(report.Mixed))
	}
	return judged(intact, a.printListing(&text, report))
}

func (a *app) backupPruneCmd() *cobra.Command {
	var r node.Retention
	var dryRun bool
	cmd := &cobra.Command{
		Use:   "prune DIR [NAME...]",
		Short: "Delete old backups of a series, and free their space",
		Long: `Prune deletes the named backups, and with --keep or --keep-daily all that neither flag
keeps. It then deletes every file that no remaining backup needs, also those that an
interrupted command has left. Each remaining backup can still be restored. While the newest
lacks the target of an unfinished restore, the last one that has it stays unless it is named.

It deletes nothing while a backup is running in DIR, or if no backup would remain. While
backups are known to be damaged, it deletes nothing unless you name them all or add --damaged.
Nor does it delete a backup that may be intact while all newer ones are corrupt. To tell,
it reads the files of the next backup that remains, except those that the two share.
If the series has backups of an unrelated cluster, it refuses --keep and --keep-daily until
you name those. After a restore, the old cluster's newest backups stay for 32 days.

A versioned bucket keeps what is deleted, so only its lifecycle rules free the space.`,
		Example: `  tagma backup prune backups --keep 24 --keep-daily 14
  tagma backup prune backups 000007-20260301T020000Z
  tagma backup prune backups --damaged`,
		Args: args(1, 1<<20, "the directory of a series, and optionally names of its backups"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if f := cmd.Flags(); min(r.Keep, r.KeepDaily) < 0 || max(r.Keep, r.KeepDaily) == 0 && (f.Changed("keep") || f.Changed("keep-daily")) {
				return usage("keep at least one backup", "--keep is %d and --keep-daily is %d", r.Keep, r.KeepDaily)
			}
			for _, name := range args[1:] {
				r.Delete = append(r.Delete, filepath.Base(name))
			}
			watchSeries(cmd.Context(), args[0])
			return a.pruneBackups(cmd.Context(), args[0], r, dryRun)
		},
	}
	f := cmd.Flags()
	f.IntVar(&r.Keep, "keep", 0, "keep this `number` of the newest backups")
	f.IntVar(&r.KeepDaily, "keep-daily", 0, "keep the last backup of this `number` of days in UTC, counting only days that have one")
	f.BoolVar(&r.Damaged, "damaged", false, "also delete the backups that tagma backup ls shows as damaged")
	f.BoolVar(&dryRun, "dry-run", false, "only print what would be deleted")
	return cmd
}

func (a *app) pruneBackups(ctx context.Context, dir string, r node.Retention, dryRun bool) error {
	p, err := node.PruneBackupsContext(ctx, dir, r, dryRun)
	if err != nil {
		return err
	}
	if max(r.Keep, r.KeepDaily, len(r.Delete)) == 0 && !r.Damaged {
		a.notice("no backup was selected; use --keep or --keep-daily, or name some")
	}
	deleted, freed := "deleted", "freed"
	if dryRun {
		deleted, freed = "would delete", "would free"
	} else if len(p.Deleted) > 0 || p.Freed+p.Retained > 0 {
		outcome.Changed(ctx, dir)
	}
	var text strings.Builder
	for _, name := range p.Deleted {
		fmt.Fprintf(&text, "%s %s\n", deleted, name)
	}
	for _, name := range p.Spared {
		fmt.Fprintf(&text, "keeping %s, because the newer backups lack the target of an unfinished restore\n", name)
	}
	space := freed + " " + health.Bytes(p.Freed)
	if p.Retained > 0 {
		space = fmt.Sprintf("%s no space: the bucket is versioned, and keeps %s as noncurrent versions until a lifecycle rule expires them", freed, health.Bytes(p.Retained))
	}
	return a.tell(&struct {
		Format  int      `json:"format"`
		Deleted []string `json:"deleted"`
		Kept    int      `json:"kept"`
		Freed   int64    `json:"freed_bytes"`
		DryRun  bool     `json:"dry_run"`
		Spared  []string `json:"spared,omitempty"`

		Retained int64 `json:"retained_bytes,omitempty"` // by a versioned bucket
	}{1, append([]string{}, p.Deleted...), p.Kept, p.Freed, dryRun, p.Spared, p.Retained}, "%s%s; backups left: %d", text.String(), space, p.Kept)
}

// checkSeries reads every file of a series, except those of verified backups. It returns the name
// of the newest backup, or an error that names each damaged file once.
func checkSeries(ctx context.Context, dir string, verified ...string) (newest string, err error) {
	backups, err := node.ListBackupsContext(ctx, dir, true, verified...)
	if err != nil || len(backups) == 0 {
		return "", err
	} else if mixed := backups[0].Mixed; mixed != nil {
		return "", mixed
	}
	var names, causes []string
	seen := map[string]bool{}
	for _, b := range backups {
		if b.Damage == nil {
			continue
		} else if errors.Is(b.Damage, fs.ErrPermission) {
			return "", b.Damage
		} else if errors.Is(b.Damage, node.ErrBackupInaccessible) {
			return "", advice.Refuse("check the store, or name that backup to `tagma backup prune`", "backup %s cannot be checked: %w", b.Name, b.Damage)
		}
		names = append(names, b.Name)
		each := []error{b.Damage}
		if several, ok := b.Damage.(interface{ Unwrap() []error }); ok {
			each = several.Unwrap()
		}
		for _, err := range each {
			if !seen[err.Error()] {
				seen[err.Error()], causes = true, append(causes, err.Error())
			}
		}
	}
	last, next := backups[len(backups)-1], deleteDamaged(dir, backups)
	if last.Damage != nil {
		next = "take a backup, and " + next
	}
	if last.Unnoted != nil {
		next = fmt.Sprintf("run `tagma backup ls %s --check` on the backup host, because the damage could not be noted in the series from here, and then %s", shell.Path(dir), next)
	}
	if names != nil {
		return "", fmt.Errorf("%s; this affects %d of %d backups: %s; copy the files back, or %s",
			strings.Join(causes, ", "), len(names), len(backups), strings.Join(names, " "), next)
	}
	return last.Name, nil
}
