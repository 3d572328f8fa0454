package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/tool/records"
	"github.com/tagma-db/tagma/kv"
)

const (
	loadTimeout = time.Minute
	loadOps     = 1024    // puts under way at once
	loadBytes   = 2 << 20 // and their bytes
)

const loadHelp = `Load puts every key-value pair of a file. It detects these formats:

  jsonl    {"key":...,"value":...} on each line, as dump writes it
  json     the same objects, indented or in an array
  csv      a header with the columns key and value; separated by , ; | or tab
  etcdctl  the output of: etcdctl get "" --prefix -w json
  consul   the output of: consul kv export

Fields or columns named key64 and value64 hold base64. Any format may be
compressed with gzip or bzip2, and be in UTF-8, UTF-16 or UTF-32; other encodings
need --encoding. Input is streamed, and one record may have up to 8 MiB of text.

If a key occurs twice, the last record wins. Load stops at an invalid record:
all records before it are loaded and none after it. Whenever it stops early, it
prints the command that resumes. --timeout applies to each put.`

func (a *app) loadCmd() *cobra.Command {
	var job loadJob
	cmd := &cobra.Command{
		Use:   "load FILE|-",
		Short: "Load key-value pairs from JSON, CSV, or an etcdctl or Consul export",
		Long:  loadHelp,
		Example: `  tagma load backup.jsonl.gz
  tagma load backup.jsonl --from-line 20001
  tagma load prices.csv --key-column sku --value-column price --encoding windows-1252
  etcdctl get "" --prefix -w json | tagma load -`,
		Args: args(1, 1, "a file, or - for standard input"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if job.fromLine < 1 || job.fromRecord < 1 {
				return usage("lines and records are counted from 1", "--from-line is %d and --from-record is %d", job.fromLine, job.fromRecord)
			}
			if err := job.options.Validate(); err != nil {
				return usage("see `tagma load --help`", "%v", err)
			}
			in, size := a.in, int64(0)
			if args[0] != "-" {
				f, err := os.Open(args[0])
				if err != nil {
					return advice.Wrap(err, "name a file, or - for standard input", "%v", err)
				}
				defer f.Close()
				info, err := f.Stat()
				if err != nil {
					return err
				}
				if info.IsDir() {
					return advice.Refuse("name a file", "%s is a directory", args[0])
				}
				in, size = f, info.Size()
			} else {
				in = a.input(cmd.Context())
			}
			return a.withStore(cmd.Context(), func(c *client.Client, s store) error {
				job.loader, job.progress = newLoader(s, a.timeout), newProgress(a.err, "record", size)
				job.options.Limits = func() (kv.Limits, error) { return s.Limits(cmd.Context()) }
				job.arguments, job.json = resumeArguments(args[0], cmd.Flags()), a.format == "json"
				return job.run(cmd.Context(), in, a.out)
			})
		},
	}
	a.clusterFlags(cmd, loadTimeout)
	f := cmd.Flags()
	f.Int64Var(&job.fromLine, "from-line", 1, "start at line `N`, counted from 1")
	f.Int64Var(&job.fromRecord, "from-record", 1, "start at record `N`, counted from 1")
	f.BoolVar(&job.skip, "skip-invalid", false, "report invalid records and continue")
	f.StringVar((*string)(&job.options.Format), "format", "", "input `format`: jsonl, json, csv, etcdctl or consul (default: detected)")
	f.StringVar(&job.options.Encoding, "encoding", "", "`name` of the text encoding, such as windows-1252 or shift_jis (default: Unicode)")
	f.StringVar(&job.options.Separator, "separator", "", "CSV: the `character` between columns, or tab (default: detected)")
	f.StringVar(&job.options.KeyColumn, "key-column", "", "CSV: `name` of the column with the keys (default: key or key64)")
	f.StringVar(&job.options.ValueColumn, "value-column", "", "CSV: `name` of the column with the values (default: value or value64)")
	f.BoolVar(&job.options.NoHeader, "no-header", false, "CSV: there is no header; each row is a key and a value")
	return cmd
}

var shellSafe = regexp.MustCompile(`^[\w./:=@+-]+$`)

// resumeArguments repeats the command line without its starting position, so that
// a resumed load reads the same way and writes to the same keyspace.
func resumeArguments(file string, flags *pflag.FlagSet) string {
	words := []string{file}
	flags.Visit(func(f *pflag.Flag) {
		if !strings.HasPrefix(f.Name, "from-") {
			words = append(words, "--"+f.Name+"="+strings.ReplaceAll(f.Value.String(), "\t", `\t`))
		}
	})
	for i, word := range words {
		if !shellSafe.MatchString(word) {
			words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}

// loadJob feeds the records of one input to a loader and reports how far it got.
type loadJob struct {
	loader               *loader
	options              records.Options
	fromLine, fromRecord int64
	skip, json           bool
	arguments            string // of the command that resumes
	progress             *progress

	unit     string // of positions: "line", or "record" where one line can hold many
	position int64  // the first that was not handed to the loader
	skipped  int64
}

// run loads everything that in has.
func (j *loadJob) run(ctx context.Context, in io.Reader, out io.Writer) error {
	stop := context.AfterFunc(ctx, func() { j.loader.fail(ctx.Err()) })
	defer stop()
	j.options.Warn = func(message string) { j.progress.note("warning: %s", message) }
	r, err := records.Open(io.TeeReader(in, bytesRead{j.progress}), j.options)
	if err != nil {
		return advice.Refuse("nothing was loaded", "%v", err)
	}
	readErr := j.feed(ctx, r)
	if ctx.Err() != nil {
		j.loader.fail(ctx.Err())
	}
	done, unacknowledged, err := j.loader.wait()
	j.progress.end()
	switch {
	case err != nil:
		return j.stopped(err, min(unacknowledged, j.position))
	case readErr != nil:
		return readErr
	case done == 0 && j.skipped > 0:
		return advice.Refuse("check --format and --encoding; see `tagma load --help`", "nothing was loaded: all %d %ss are invalid", j.skipped, j.unit)
	case j.json:
		return writeJSON(out, struct {
			Loaded  int64          `json:"loaded"`
			Skipped int64          `json:"skipped"`
			Format  records.Format `json:"input_format"`
		}{done, j.skipped, r.Format})
	case j.skipped > 0:
		return printLine(out, "loaded %d pairs, skipped %d invalid %ss", done, j.skipped, j.unit)
	}
	return printLine(out, "loaded %d pairs", done)
}

// feed hands out records until the input ends, is invalid, or the loader fails.
func (j *loadJob) feed(ctx context.Context, r *records.Reader) error {
	byLine := r.Format == records.JSONLines || r.Format == records.CSV
	for started := false; ; {
		record, err := r.Next()
		if j.unit, j.position = "record", record.Number; byLine {
			j.unit, j.position = "line", record.Line
		}
		early := record.Line < j.fromLine || record.Number < j.fromRecord
		_, skippable := errors.AsType[records.InvalidError](err)
		switch {
		case err == io.EOF && !started && (early || !byLine && j.fromLine > 1):
			return advice.Refuse("check --from-line and --from-record", "nothing was loaded: all %d records are before the starting position", record.Number-1)
		case err == io.EOF && record.Number == 1:
			j.options.Warn("the input holds no records")
			return nil
		case err == io.EOF, ctx.Err() != nil:
			return nil
		case err != nil && (!skippable || !early && !j.skip):
			return j.unreadable(record, err, skippable)
		case early:
		case err != nil:
			j.progress.note("%s is invalid and skipped: %v", j.where(record), err)
			j.skipped++
		case !j.loader.begin(ctx, &line{number: j.position, op: record.Put}):
			return nil
		}
		started = started || !early
		j.progress.add(record.Number, 0)
	}
}

func (j *loadJob) where(r records.Record) string {
	if j.unit == "line" {
		return fmt.Sprintf("line %d", r.Line)
	}
	return fmt.Sprintf("record %d (line %d)", r.Number, r.Line)
}

func (j *loadJob) resume(position int64) string {
	return fmt.Sprintf("`tagma load %s --from-%s %d`", j.arguments, j.unit, position)
}

// unreadable explains why reading stopped at a record.
func (j *loadJob) unreadable(r records.Record, err error, skippable bool) error {
	next := "fix it and run " + j.resume(j.position)
	switch {
	case errors.Is(err, records.ErrCorrupt):
		return advice.Refuse("load an intact copy from its start", "stopped at %s: %v; the pairs loaded so far may be wrong too", j.where(r), err)
	case errors.Is(err, input.ErrEncoding):
		next = "run " + j.resume(j.position) + ` with the file's encoding, such as --encoding windows-1252, or write binary data in base64 as "key64" and "value64"`
	case errors.Is(err, records.ErrUnknownFormat):
		next = "for CSV, add --key-column and --value-column, or --no-header; otherwise " + next
	}
	if skippable {
		next += ", or add --skip-invalid"
	}
	return advice.Refuse(next, "%s is invalid: %v; all %ss before it are loaded, none from it on", j.where(r), err, j.unit)
}

// stopped says up to which position everything is loaded, and how to resume.
func (j *loadJob) stopped(err error, position int64) error {
	_, _, cause, _ := explain(err)
	if errors.Is(err, context.Canceled) {
		cause = "interrupted"
	}
	return advice.Wrap(err, "to resume, run "+j.resume(position), "%s; all %ss before %[2]s %d are acknowledged", cause, j.unit, position)
}

// bytesRead advances a progress bar by the bytes written to it.
type bytesRead struct{ progress *progress }

func (b bytesRead) Write(p []byte) (int, error) {
	b.progress.add(b.progress.count, len(p))
	return len(p), nil
}

// loader puts lines, many at once. Lines of one key are put one after the
// other, so that the last one counts.
type loader struct {
	put     func(ctx context.Context, op kv.Put) error
	timeout time.Duration

	mu      sync.Mutex
	changed sync.Cond
	count   int             // puts under way
	bytes   int             // and their bytes
	keys    map[string]bool // and their keys
	open    []*line         // by number, from the first that is not acknowledged; at most loadOps and those done after it
	done    int64           // puts acknowledged
	err     error           // the first failure
}

// line is one put under way.
type line struct {
	number int64
	op     kv.Put
	done   bool
}

func newLoader(c store, timeout time.Duration) *loader {
	l := &loader{timeout: timeout, keys: map[string]bool{}}
	l.changed.L = &l.mu
	l.put = func(ctx context.Context, op kv.Put) error {
		_, _, err := c.Put(ctx, op)
		return err
	}
	return l
}

// wait returns, once no put is in flight, how many were acknowledged, the number of
// the first that was not (math.MaxInt64 if all were), and the first failure.
func (l *loader) wait() (done, unacknowledged int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.count > 0 {
		l.changed.Wait()
	}
	if len(l.open) > 0 {
		return l.done, l.open[0].number, l.err
	}
	return l.done, math.MaxInt64, l.err
}

// begin starts a put as soon as there is room; false after a failure.
func (l *loader) begin(ctx context.Context, x *line) bool {
	size, key := len(x.op.Key)+len(x.op.Value), string(x.op.Key)
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.err == nil && (l.count >= loadOps || l.count > 0 && l.bytes+size > loadBytes || l.keys[key] || len(l.open) >= 16*loadOps) {
		l.changed.Wait()
	}
	if l.err != nil {
		return false
	}
	l.count++
	l.bytes += size
	l.keys[key] = true
	l.open = append(l.open, x)
	go func() {
		err := l.try(ctx, x.op)
		l.end(x, size, key, err)
	}()
	return true
}

// try puts until the outcome is known or the time is up. To put the same pair
// twice does no harm.
func (l *loader) try(ctx context.Context, op kv.Put) error {
	ctx, cancel := context.WithTimeout(ctx, l.timeout)
	defer cancel()
	for {
		err := l.put(ctx, op)
		if !client.Unknown(err) || ctx.Err() != nil {
			return err
		}
	}
}

func (l *loader) end(x *line, size int, key string, err error) {
	if err != nil {
		l.fail(err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.count--
	l.bytes -= size
	delete(l.keys, key)
	if err == nil {
		x.done, x.op = true, kv.Put{} // it may stay in open for long
		l.done++
		for len(l.open) > 0 && l.open[0].done {
			l.open = l.open[1:]
		}
	}
	l.changed.Broadcast()
}

// fail keeps the first failure: nothing more is begun. One that leaves an
// outcome open outweighs one that does not.
func (l *loader) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil || client.Unknown(err) && !client.Unknown(l.err) {
		l.err = err
	}
	l.changed.Broadcast()
}
