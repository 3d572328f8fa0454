package cli

import (
	"context"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/tool/dynamoitems"
	"github.com/tagma-db/tagma/internal/tool/records"
	"github.com/tagma-db/tagma/kv"
)

const loadHelp = `Load puts every key-value pair of a file. It detects these formats:

  jsonl    {"key":...,"value":...} on each line, as dump writes it
  json     the same objects, indented or in an array
  csv      a header with the columns key and value; separated by , ; | or tab
  etcdctl  the output of: etcdctl get "" --prefix -w json
  consul   the output of: consul kv export
  dynamodb items in DynamoDB JSON: bare, in {"Item":...}, or in a scan's output,
           a request of batch-write-item or a model of NoSQL Workbench

Fields or columns named key64 and value64 hold base64. Any format may be
compressed with gzip or bzip2, and be in UTF-8, or in UTF-16 with a byte order
mark; other encodings need --encoding. Input is streamed, and one record may have
up to 8 MiB of text.

Every CSV cell is stored as text, so 007 stays 007. If the header has a space after
each separator, unquoted cells lose their leading spaces. Empty rows are skipped.
Further columns are skipped with a warning, and so are title lines above a header
that is within the first 64 KiB. A row with fewer cells than the header is invalid.

With --key-field, load stores each JSON object or CSV row whole, as a JSON object.
Otherwise a JSON record may have "expires", as dump writes it, such as
"2030-01-31T12:00:00.000Z". Load ignores a record whose time has passed by this
host's clock, and attaches the other keys to new leases, which nobody renews. A key
may outlive its time by a few seconds, and by 1% of what it had left, up to an hour.

Load checks a whole file before it writes, so a damaged file loads nothing. From a
pipe, it writes each record as it arrives, and stops when it finds a fault. It refuses:

  - an invalid record, including one with a lease of etcd or with Consul's flags
  - an export or a scan that is incomplete, or was made with etcdctl's --keys-only
  - different rows with one --key-field or --key-column, and different items with
    one key, unless you add --keep-last; that check needs 60 bytes a record in TMPDIR

Plain records may repeat a key, and the last one wins. With --skip-invalid, load
leaves invalid records out, unless it cannot tell where the next one begins, as after
a stray quote in CSV. Whenever it stops early in a file, it prints the command that
resumes. --timeout applies to each put.

DynamoDB's items go into a table that was created through a gateway, and its indexes
follow. DIR is a copy of a full or incremental export to S3 in DynamoDB JSON: the
directory with manifest-summary.json. An incremental export also deletes items, and its
files may be in ../data. Load also checks its counts and checksums.
If a request or a model has several tables, load reads only the one that --table names.
An item, a request or a model may have up to 32 MiB of text.

A DynamoDB table takes any other format only with --raw. Each record must then be a row
that a gateway has stored, as dump --raw writes it. It may come from another table with
the same key attributes.`

func (a *app) loadCmd() *cobra.Command {
	var job records.Job
	var anyOrder bool
	cmd := &cobra.Command{
		Use:   "load FILE|DIR|-",
		Short: "Load JSON, CSV, or an export of etcdctl, Consul or DynamoDB",
		Long:  loadHelp,
		Example: `  tagma load backup.jsonl.gz
  tagma load backup.jsonl --from-line 20001
  tagma load prices.csv --key-column sku --value-column price --encoding windows-1252
  tagma load people.csv --key-field id
  etcdctl get "" --prefix -w json | tagma load -
  tagma load AWSDynamoDB/01693685827463-2d8752fd --keyspace dynamodb --table orders
  aws dynamodb scan --table-name orders | tagma load - --keyspace dynamodb --table orders`,
		Args: args(1, 1, "a file, or - for standard input"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if job.FromLine < 1 || job.FromRecord < 1 {
				return usage("lines and records are counted from 1", "--from-line is %d and --from-record is %d", job.FromLine, job.FromRecord)
			}
			if err := job.Options.Validate(); err != nil {
				return usage("see `tagma load --help`", "%v", err)
			}
			in := loadInput{name: args[0], stream: a.in, anyOrder: anyOrder}
			if args[0] != "-" {
				f, err := asowner.Open(args[0])
				if err != nil {
					return advice.Wrap(err, "name a file, or - for standard input", "%v", err)
				}
				defer f.Close()
				info, err := f.Stat()
				if err != nil {
					return err
				}
				if info.IsDir() {
					if in.export, err = dynamoitems.OpenExport(args[0]); err != nil {
						return err
					}
					defer in.export.Close()
				}
				in.stream = f
			}
			// A load that loses its terminal says how far it has come too. This follows Open, which waits for a named pipe's writer.
			if !signal.Ignored(syscall.SIGHUP) {
				ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGHUP)
				defer stop()
				cmd.SetContext(ctx)
			}
			if job.Piped = in.export == nil && !in.findFile(); job.Piped {
				in.stream = interruptible(cmd.Context(), in.stream)
			}
			job.Arguments = resumeArguments(args[0], cmd.Flags())
			return a.withStoreOrItems(cmd.Context(), in.export != nil, func(c *client.Client, s store) error { return a.load(cmd, &job, c, s, in) })
		},
	}
	a.clusterFlags(cmd, records.PutTimeout)
	f := cmd.Flags()
	f.Int64Var(&job.FromLine, "from-line", 1, "start at line `N`, counted from 1")
	f.Int64Var(&job.FromRecord, "from-record", 1, "start at record `N`, counted from 1")
	f.BoolVar(&job.SkipInvalid, "skip-invalid", false, "report invalid records and continue")
	f.BoolVar(&anyOrder, "any-order", false, "load a DynamoDB export even if it is older than the last one, leaves a gap, or is a second full one")
	f.BoolVar(&job.KeepLast, "keep-last", false, "of different rows or items with one key, keep the last instead of refusing them")
	f.StringVar((*string)(&job.Options.Format), "format", "", "input `format`: jsonl, json, csv, etcdctl, consul or dynamodb (default: detected)")
	f.StringVar(&job.Options.Encoding, "encoding", "", "`name` of the text encoding, such as windows-1252 or shift_jis (default: Unicode)")
	f.StringVar(&job.Options.KeyField, "key-field", "", "store each whole record under its field or column of this `name`")
	f.StringVar(&job.Options.Separator, "separator", "", "CSV: the `character` between columns, or tab (default: detected)")
	f.StringVar(&job.Options.KeyColumn, "key-column", "", "CSV: `name` of the column with the keys (default: key or key64)")
	f.StringVar(&job.Options.ValueColumn, "value-column", "", "CSV: `name` of the column with the values (default: value or value64)")
	f.BoolVar(&job.Options.NoHeader, "no-header", false, "CSV: there is no header; each row is a key and a value")
	return cmd
}

// loadInput is the argument of load.
type loadInput struct {
	name   string
	stream io.Reader
	size   int64               // in bytes; 0 if it is unknown
	export *dynamoitems.Export // nil unless it is a directory
	file   *os.File            // the stream, if it can be read twice
	start  int64               // the offset of file at first; a script may have read some of its standard input

	anyOrder bool // of exports
}

// findFile reports whether the stream is a regular file, and if so sets file, start and size.
func (in *loadInput) findFile() bool {
	f, ok := in.stream.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return false
	}
	if in.start, err = f.Seek(0, io.SeekCurrent); err != nil {
		return false
	}
	in.file, in.size = f, info.Size()-in.start
	return true
}

// reopen returns the records of the file from its start.
func (in *loadInput) reopen(job *records.Job) (*records.Reader, error) {
	if _, err := in.file.Seek(in.start, io.SeekStart); err != nil {
		return nil, err
	}
	job.Progress = func(int64, int) {} // the check's bar has ended
	return job.Open(in.file)
}

// load runs a job over an input.
func (a *app) load(cmd *cobra.Command, job *records.Job, c *client.Client, s store, in loadInput) error {
	ctx := cmd.Context()
	found, err := dynamoDBSchema(ctx, s)
	if err != nil {
		return err
	}
	job.Gone = client.ErrNoTable
	t, _ := s.(*client.Table)
	to := dynamoitems.Destination{Client: c, Keyspace: a.keyspace, Name: string(a.table), Rows: t, Schema: found}
	if in.export != nil {
		return a.loadExport(cmd, job, to, in.export, in.anyOrder)
	}
	job.Note, job.Progress = a.notice, func(int64, int) {}
	job.Options.Limits = func() (kv.Limits, error) { return s.Limits(ctx) }
	if found != nil {
		job.Options.Items, job.Options.ExpectItems = dynamoitems.Parser(found, in.name), !a.raw
	}
	r, err := a.openRecords(job, in.stream, found)
	if err != nil {
		return err
	}
	if r.Format != records.DynamoDB {
		job.Adapt = a.recordAdapter(found)
	}
	if in.file != nil {
		if err := a.checkInput(cmd, job, in.size, r); err != nil {
			return err
		}
		if r, err = in.reopen(job); err != nil {
			return err
		}
	}
	if r.Format == records.DynamoDB {
		report, err := a.loadItems(cmd, job, to, in.size, r)
		if err != nil {
			return err
		}
		return a.tell(report, "%s", report)
	}
	return a.loadPairs(cmd, job, s, in.size, r)
}

// checkInput reads an input of some bytes to its end, and fails where its load would.
func (a *app) checkInput(cmd *cobra.Command, job *records.Job, size int64, r *records.Reader) error {
	bar := newProgress(a.err, "check", size)
	defer bar.end()
	job.Progress = bar.add
	return job.Check(cmd.Context(), r)
}

// loadPairs puts the records of any format but DynamoDB's.
func (a *app) loadPairs(cmd *cobra.Command, job *records.Job, s store, size int64, r *records.Reader) error {
	ctx := cmd.Context()
	t, isTable := s.(*client.Table)
	bar := newProgress(a.err, "record", size)
	defer bar.end()
	job.Note, job.Progress = bar.note, bar.add
	job.Loader = records.NewLoader(s.Put, a.timeout)
	if isTable {
		putAll := t.PutAll
		if job.Adapt != nil {
			putAll = (&dynamoDBLoad{table: t}).putAll
		}
		job.Loader = records.NewTableLoader(putAll, t.ShardOf, a.timeout)
	}
	job.Loader.Grant = func(ctx context.Context, key []byte, ttlSeconds int64) (int64, error) {
		c, err := leaseHolder(s, key)
		if err != nil {
			return 0, err
		}
		lease, err := c.Grant(ctx, ttlSeconds)
		return lease.ID, err
	}
	result, err := job.Load(ctx, r)
	bar.end()
	if err == nil && isTable && job.Adapt != nil {
		err = clearFences(ctx, t)
	}
	if err == nil && isTable && result.Loaded > 0 { // an empty input may have been meant for items
		err = dropExactAfterLoad(ctx, t)
	}
	if err != nil {
		return err
	}
	return a.tell(result, "%s", result)
}

// resumeArguments repeats the command line without its starting position, so that
// a resumed load reads the same way and writes to the same keyspace.
func resumeArguments(file string, flags *pflag.FlagSet) []string {
	words := []string{file}
	flags.Visit(func(f *pflag.Flag) {
		if !strings.HasPrefix(f.Name, "from-") {
			words = append(words, "--"+f.Name+"="+strings.ReplaceAll(f.Value.String(), "\t", `\t`))
		}
	})
	return words
}
