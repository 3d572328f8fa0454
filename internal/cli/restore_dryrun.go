package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/tool/dynamoitems"
	"github.com/tagma-db/tagma/internal/tool/records"
	"github.com/tagma-db/tagma/internal/tool/recovercmd"
	"github.com/tagma-db/tagma/node"
)

const dryRunHelp = `With --dry-run, the restore of a keyspace or table only lists the keys that it would delete,
overwrite or recreate. --save also writes the values that were put since the backup to a
file for tagma load, oldest first, and as far as the history reaches. The file has no
deletions. A value with a lease has "expires", so that load gives it a new lease with the
same end, or leaves it out if that has passed. Of a DynamoDB table, the list and the file
have the items, in DynamoDB JSON.`

// maxReportedKeys bounds the list in a dryRunReport. The text lists all keys.
const maxReportedKeys = 10_000

// dryRunFlags ask for a restore that changes nothing.
type dryRunFlags struct {
	enabled bool
	save    string
}

func (d *dryRunFlags) register(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&d.enabled, "dry-run", false, "only list the keys of the keyspace or table that the restore would change")
	cmd.Flags().StringVar(&d.save, "save", "", "with --dry-run, write the values that were put since the backup to this new `file`")
}

// dryRunReport is the JSON output of restore --dry-run.
type dryRunReport struct {
	Format    int    `json:"format"`
	State     string `json:"state"` // dry_run
	Backup    string `json:"backup"`
	Time      int64  `json:"time_ms"`
	Unchanged bool   `json:"unchanged"`

	Counts map[node.RestoreEffect]int64 `json:"counts"`
	Keys   []changedKey                 `json:"keys"` // the first maxReportedKeys
	Saved  int64                        `json:"saved_values"`

	Rights string   `json:"restored_rights,omitempty"`
	Notes  []string `json:"notes,omitempty"`
	Next   string   `json:"next,omitempty"` // the command that restores
}

type changedKey struct {
	Effect node.RestoreEffect `json:"effect"`
	Key    []byte             `json:"key"`
	Item   json.RawMessage    `json:"item,omitzero"` // in a DynamoDB table, the item's key
}

// changedRows translates what a dry run reports. Of a DynamoDB table it keeps only the items, because a restore
// takes the indexes back with them, and a load brings them forward.
type changedRows struct {
	schemas []*schema.Table // the present one and the backup's, which may be of another table; none for plain keys
}

func (c *changedRows) addSchema(stored []byte) error {
	table, err := schema.Decode(stored)
	if err == nil {
		c.schemas = append(c.schemas, table)
	}
	return err
}

// name returns the key of a row's item, or nil, and whether the row is to be listed.
func (c *changedRows) name(row []byte) (item []byte, listed bool) {
	for _, table := range c.schemas {
		if item := table.NameOfRow(row); item != nil {
			return item, true
		}
	}
	return nil, len(c.schemas) == 0
}

// appendPut appends the line for load that repeats a put, unless the row is not to be saved.
func (c *changedRows) appendPut(line, row, value []byte, expires time.Time) []byte {
	if len(c.schemas) == 0 {
		return records.AppendExpiring(line, row, value, expires)
	}
	for _, table := range c.schemas {
		if line, isItem := dynamoitems.AppendChange(line, table, row, value); isItem {
			return line
		}
	}
	return line
}

// previewRestore runs restore --dry-run.
func (a *app) previewRestore(ctx context.Context, cmd *cobra.Command, o client.Options, r node.KeyspaceRestore, save string) error {
	if err := noPassword(a.user, logInFirst); err != nil { // the printed command would repeat it
		return err
	}
	report := &dryRunReport{Format: 1, State: "dry_run", Keys: []changedKey{},
		Counts: map[node.RestoreEffect]int64{node.RestoreDeletes: 0, node.RestoreOverwrites: 0, node.RestoreRecreates: 0}}
	var rows changedRows
	var schemaChanges bool
	r.DryRun = &node.RestoreDryRun{Key: func(effect node.RestoreEffect, key []byte) error {
		item, listed := rows.name(key)
		if !listed {
			schemaChanges = schemaChanges || effect == node.RestoreOverwrites && bytes.Equal(key, schema.Row)
			return nil
		}
		report.Counts[effect]++
		if a.format != "json" && a.format != "fields" {
			return printLine(a.out, "%-9s %s", effect, keyOrItem(key, item))
		} else if len(report.Keys) < maxReportedKeys {
			report.Keys = append(report.Keys, changedKey{effect, key, item})
		}
		return nil
	}}
	if !a.raw {
		r.DryRun.Schema = rows.addSchema
	}
	var x *node.RestoredKeyspace
	run := func(write saveFunc) (err error) {
		r.DryRun.Write = write
		x, err = node.RestoreKeyspace(ctx, o, r)
		return err
	}
	var err error
	if save == "" {
		err = run(nil)
	} else {
		report.Saved, err = saveRecords(ctx, save, &rows, run)
	}
	if err != nil {
		return err
	}
	report.Backup, report.Time, report.Unchanged, report.Rights, report.Notes = x.Backup, x.Time, x.Unchanged, x.Rights, restoreNotes(r, x)
	if save != "" && x.HistoryCompacted {
		report.Notes = append(report.Notes, "warning: some history since the backup is compacted, so "+save+" may lack values that were overwritten or deleted")
	}
	if schemaChanges {
		report.Notes = append(report.Notes, "the table's indexes and settings would also return to those of the backup")
	}
	if !x.Unchanged {
		report.Next = restoreCommand(cmd, x)
	}
	a.notices(report.Notes)
	return a.tell(report, "%s", report.summary(save))
}

// saveFunc is the type of node.RestoreDryRun.Write.
type saveFunc = func(key, value []byte, expires time.Time) error

// saveRecords writes what fill produces to a new file for tagma load. The file appears only when it is
// complete, because the restore that follows destroys the only other copy of its values.
func saveRecords(ctx context.Context, path string, rows *changedRows, fill func(write saveFunc) error) (count int64, err error) {
	outcome.Watch(ctx, path)
	checkNew := func() error {
		if _, err := os.Lstat(path); err == nil {
			return usage("name a new file with --save", "%s exists", path)
		}
		return nil
	}
	if err := checkNew(); err != nil {
		return 0, err
	}
	part, err := files.CreatePartial(path)
	if err != nil {
		return 0, err
	}
	defer part.Discard()
	out := bufio.NewWriter(part)
	err = fill(func(key, value []byte, expires time.Time) error {
		line := rows.appendPut(out.AvailableBuffer(), key, value, expires)
		if len(line) > 0 {
			count++
		}
		_, err := out.Write(line)
		return err
	})
	if err != nil {
		return 0, err
	}
	if err := cmp.Or(out.Flush(), checkNew()); err != nil { // a dry run can take hours
		return 0, err
	}
	if err := part.Commit(); err != nil {
		return 0, err
	}
	outcome.Changed(ctx, path)
	return count, nil
}

// restoreCommand returns the command that does what a dry run has described. It names the backup itself,
// because its series may get a newer one.
func restoreCommand(cmd *cobra.Command, x *node.RestoredKeyspace) string {
	consent := []string{"--yes"}
	if x.Threshold > 1 {
		consent = []string{"--propose", "restore.txt"}
	}
	given := recovercmd.GivenFlags(cmd, "dry-run", "save", "raw", "yes", "write-out")
	return "tagma restore " + shell.Path(x.Backup) + " " + shell.Line(slices.Concat(given, consent)...)
}

func (r *dryRunReport) summary(save string) string {
	text := fmt.Sprintf("backup %s is of %s; keys that its restore would delete: %d, overwrite: %d, recreate: %d\n", r.Backup,
		time.UnixMilli(r.Time).UTC().Format(time.RFC3339), r.Counts[node.RestoreDeletes], r.Counts[node.RestoreOverwrites], r.Counts[node.RestoreRecreates])
	if save != "" {
		text += fmt.Sprintf("values that were put since the backup: %d, saved in %s\n", r.Saved, save)
	}
	if r.Unchanged {
		return text + "This was a dry run. A restore would change nothing; to undo an earlier change, name an older backup."
	}
	return text + "This was a dry run, which has changed nothing in the cluster. To restore, run:\n  " + r.Next
}
