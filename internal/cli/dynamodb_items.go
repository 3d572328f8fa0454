package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/tool/dynamoitems"
	"github.com/tagma-db/tagma/internal/tool/records"
	"github.com/tagma-db/tagma/kv"
)

// setFormat finds out whether the dump has items, and then replaces the keys with their rows.
func (a *dumper) setFormat(cmd *cobra.Command, s store, format string, keys *kv.Interval) (err error) {
	switch records.Format(format) {
	case "", records.JSONLines:
		if a.items, err = a.itemFinder().find(cmd.Context(), s, keys); a.items != nil && format != "" {
			return advice.Refuse("omit --format for its items, or add --raw for its stored rows", "table %q is a DynamoDB table", a.table)
		}
		return err
	case records.DynamoDB:
		if a.table == "" || a.raw {
			return usage("see `tagma dump --help`", "--format dynamodb needs --table, and excludes --raw")
		}
		found, err := dynamoDBSchema(cmd.Context(), s)
		if err != nil {
			return err
		} else if found == nil {
			return advice.Refuse("check --keyspace and --table, or omit --format", "table %q is not a DynamoDB table", a.table)
		}
		a.items, err = selectItems(found, keys)
		return err
	}
	return usage("give jsonl or dynamodb", "unknown --format %q", format)
}

// loadExport checks a whole export, and then loads it. The schema is nil unless the destination is a DynamoDB table.
func (a *app) loadExport(cmd *cobra.Command, job *records.Job, to dynamoitems.Destination, export *dynamoitems.Export, anyOrder bool) error {
	for _, name := range []string{"from-line", "encoding", "key-field", "separator", "key-column", "value-column", "no-header"} {
		if cmd.Flags().Changed(name) {
			return usage("leave it out", "--%s does not apply to the directory of an export", name)
		}
	}
	if format := job.Options.Format; format != "" && format != records.DynamoDB {
		return usage("leave it out", "--format %s does not apply to the directory of an export", format)
	}
	if to.Schema == nil {
		return advice.Refuse(records.NeedsDynamoDBTable, "%w", records.ErrItems)
	}
	ctx := cmd.Context()
	if !anyOrder { // before the check, which takes long
		if err := export.CheckOrder(ctx, to.Rows); err != nil {
			return err
		}
	}
	if err := a.checkInput(cmd, job, export.Bytes, export.Records(to.Schema, job.AddBytes)); err != nil {
		return err
	}
	if err := export.Begin(ctx, to.Rows, anyOrder); err != nil {
		return err
	}
	report, err := a.loadItems(cmd, job, to, export.Bytes, export.Records(to.Schema, job.AddBytes))
	if err != nil {
		return err
	}
	if err := export.Finish(ctx, to.Rows); err != nil {
		return advice.Wrap(err, "then run the command again", "all items are loaded, but the table has not recorded that: %v", err)
	}
	return a.tell(report, "%s", report)
}

// itemsReport is the result of a load of items. Its field "loaded" does not count deletes.
type itemsReport struct {
	records.Result
	Deleted int64 `json:"deleted"`
}

// String is the result in one line.
func (r itemsReport) String() string {
	text := fmt.Sprintf("loaded %d items", r.Loaded)
	if r.Deleted > 0 {
		text += fmt.Sprintf(", deleted %d", r.Deleted)
	}
	if r.Skipped > 0 {
		text += fmt.Sprintf(", skipped %d invalid records", r.Skipped)
	}
	return text
}

func (a *app) loadItems(cmd *cobra.Command, job *records.Job, to dynamoitems.Destination, size int64, r *records.Reader) (itemsReport, error) {
	bar := newProgress(a.err, "item", size)
	defer bar.end()
	job.Note, job.Progress = bar.note, bar.add
	writer, err := dynamoitems.OpenWriter(cmd.Context(), to)
	if err != nil {
		return itemsReport{}, err
	}
	job.Loader = writer.Loader(a.timeout)
	result, err := job.Load(cmd.Context(), r)
	result.Loaded -= writer.Deleted()
	return itemsReport{result, writer.Deleted()}, err
}
