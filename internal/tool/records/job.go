package records

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/base/shell"
)

// Job loads one input. Set the exported fields, and call Run once.
type Job struct {
	Loader               *Loader
	Options              Options // Warn is set from Note
	FromLine, FromRecord int64   // where to start, from 1
	SkipInvalid          bool
	Arguments            []string // of the `tagma load` command that resumes
	Piped                bool     // the input may differ the next time, so that no position in it is safe to resume at
	Gone                 error    // unless nil, is within a failure after which the destination lacks what was acknowledged

	KeepLast bool // lets a record replace an earlier one even if it is Unique

	// Adapt, unless nil, returns what is stored for a record. Its error makes the record invalid.
	Adapt func(key, value []byte) (newKey, newValue []byte, _ error)

	Note     func(format string, args ...any) // is told of warnings and skipped records
	Progress func(records int64, bytes int)   // is told the records so far, and the bytes since the last call

	unit     string // of positions: "line", or "record" where one line can hold many
	position int64  // the first that was not handed to the loader
	records  int64  // read so far
	skipped  int64
	opened   bool // the input's warnings are given
	checked  bool // Check has passed, so Load need not search for repeated keys
}

// Result is the outcome of a Job that has reached the end of its input.
type Result struct {
	Loaded  int64  `json:"loaded"`
	Skipped int64  `json:"skipped"`
	Expired int64  `json:"expired,omitempty"` // records that were left out, because their time had passed
	Format  Format `json:"input_format"`
	unit    string
}

// String is the result in one line.
func (r Result) String() string {
	text := fmt.Sprintf("loaded %d pairs", r.Loaded)
	if r.Expired > 0 {
		text += fmt.Sprintf(", left out %d that have expired", r.Expired)
	}
	if r.Skipped > 0 {
		text += fmt.Sprintf(", skipped %d invalid %ss", r.Skipped, r.unit)
	}
	return text
}

// Run loads everything that in has.
func (j *Job) Run(ctx context.Context, in io.Reader) (Result, error) {
	r, err := j.Open(in)
	if err != nil {
		return Result{}, err
	}
	return j.Load(ctx, r)
}

// Open is the first half of Run, for a caller that chooses the Loader by the format, or calls Check and then Open again.
func (j *Job) Open(in io.Reader) (*Reader, error) {
	j.Options.Warn = nil
	if !j.opened {
		j.opened, j.Options.Warn = true, func(message string) { j.Note("warning: %s", message) }
	}
	r, err := Open(io.TeeReader(in, bytesRead{j}), j.Options)
	if errors.Is(err, ErrItems) {
		return nil, advice.Refuse(NeedsDynamoDBTable, "%w", err)
	}
	if err != nil {
		return nil, advice.Refuse("nothing was loaded", "%v", err)
	}
	return r, nil
}

// NeedsDynamoDBTable is the next step after ErrItems.
const NeedsDynamoDBTable = "create the table through a gateway, and name it with --keyspace dynamodb and --table"

func (j *Job) early(r Record) bool { return max(r.Line, 1) < j.FromLine || r.Number < j.FromRecord }

// Load is the second half of Run.
func (j *Job) Load(ctx context.Context, r *Reader) (Result, error) {
	stop := context.AfterFunc(ctx, func() { j.Loader.fail(ctx.Err()) })
	defer stop()
	readErr := j.feed(ctx, r)
	if ctx.Err() != nil {
		j.Loader.fail(ctx.Err())
	}
	done, unacknowledged, err := j.Loader.Wait()
	switch {
	case err != nil:
		return Result{}, j.stopped(err, min(unacknowledged, j.position))
	case readErr != nil:
		return Result{}, readErr
	case done == 0 && j.skipped > 0:
		return Result{}, advice.Refuse("check --format and --encoding; see `tagma load --help`", "nothing was loaded: all %d %ss are invalid", j.skipped, j.unit)
	}
	return Result{done - j.Loader.expired, j.skipped, j.Loader.expired, r.Format, j.unit}, nil
}

// feed hands out records until the input ends, is invalid, or the loader fails.
func (j *Job) feed(ctx context.Context, r *Reader) error {
	records := j.newPass(r)
	defer records.close()
	byLine := j.unit == "line"
	for started := false; ; {
		record, err := records.next(ctx)
		if j.position = record.Number; byLine {
			j.position = record.Line
		}
		early := j.early(record)
		_, skippable := errors.AsType[InvalidError](err)
		switch {
		case err == io.EOF && !started && (early || !byLine && j.FromLine > 1):
			return advice.Refuse("check --from-line and --from-record", "nothing was loaded: all %d records are before the starting position", record.Number-1)
		case err == io.EOF && record.Number == 1:
			j.Note("warning: the input holds no records")
			return nil
		case err == io.EOF, ctx.Err() != nil:
			return nil
		case err != nil && (!skippable || !early && !j.SkipInvalid):
			return j.unreadable(record, err, skippable)
		case early:
		case err != nil:
			j.Note("%s is invalid and skipped: %v", j.where(record.place()), err)
			j.skipped++
		case !j.Loader.Begin(ctx, j.position, record.Pair):
			return nil
		}
		started = started || !early
		j.records = record.Number
		j.Progress(j.records, 0)
	}
}

func (j *Job) where(r place) string {
	if j.unit == "line" {
		return fmt.Sprintf("line %d", r.Line)
	}
	if r.Line == 0 { // the input has several files
		return fmt.Sprintf("record %d", r.Number)
	}
	return fmt.Sprintf("record %d (line %d)", r.Number, r.Line)
}

func (j *Job) resume(position int64) string {
	if j.Piped && max(j.FromLine, j.FromRecord) > 1 {
		return "the whole command again, which loads the input from the same position"
	} else if j.Piped {
		return "the whole command again, which loads the input from its start"
	}
	return fmt.Sprintf("`tagma load %s %s %d`", shell.Line(j.Arguments...), shell.Word("--from-"+j.unit), position)
}

// Parts of the next steps after input.ErrEncoding and ErrUnknownFormat.
const (
	withEncoding = ` with the file's encoding, such as --encoding windows-1252, or write binary data in base64 as "key64" and "value64"`
	forCSV       = "for CSV, add --key-column and --value-column, or --no-header; otherwise "
)

// unreadable explains why reading stopped at a record.
func (j *Job) unreadable(r Record, err error, skippable bool) error {
	if whole, ok := errors.AsType[refusal](err); ok {
		return advice.Refuse(whole.next, "%s; the load stopped after %d records", whole.cause, j.records)
	}
	next := "fix it and run " + j.resume(j.position)
	switch {
	case errors.Is(err, ErrCorrupt):
		return advice.Refuse("load an intact copy from its start", "stopped at %s: %v; the pairs loaded so far may be wrong too", j.where(r.place()), err)
	case errors.Is(err, input.ErrEncoding):
		next = "run " + j.resume(j.position) + withEncoding
	case errors.Is(err, ErrUnknownFormat):
		next = forCSV + next
	}
	if skippable {
		next += ", or add --skip-invalid"
	}
	return advice.Refuse(next, "%s is invalid: %v; all %ss before it are loaded, none from it on", j.where(r.place()), err, j.unit)
}

// stopped says up to which position everything is loaded, and how to resume.
func (j *Job) stopped(err error, position int64) error {
	cause, cure := advice.Split(err)
	if errors.Is(err, j.Gone) { // to resume would leave out all earlier records
		return advice.Wrap(err, "load the whole input again once the table exists", "%s; the %ss that were loaded are gone", cause, j.unit)
	}
	next := "to resume, run " + j.resume(position)
	if errors.Is(err, context.Canceled) {
		cause = "interrupted"
	} else if cure != "" && !advice.Unknown(err) { // a refusal, as at a quota, would only be repeated
		next = advice.Join(cure, next)
	}
	return advice.Wrap(err, next, "%s; all %ss before %[2]s %d are acknowledged", cause, j.unit, position)
}

// AddBytes reports progress through an input that the job has not opened itself.
func (j *Job) AddBytes(bytes int) { j.Progress(j.records, bytes) }

// bytesRead reports the bytes that are written to it as a job's progress.
type bytesRead struct{ job *Job }

func (b bytesRead) Write(p []byte) (int, error) {
	b.job.AddBytes(len(p))
	return len(p), nil
}
