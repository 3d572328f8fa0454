package records

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/input"
)

// Check reads all records, and fails where Load would. It loads nothing.
func (j *Job) Check(ctx context.Context, r *Reader) error {
	defer func() { j.records = 0 }()
	records := j.newPass(r)
	defer records.close()
	for ctx.Err() == nil {
		record, err := records.next(ctx)
		_, skippable := errors.AsType[InvalidError](err)
		switch {
		case err == io.EOF:
			j.checked = true
			return nil
		case err != nil && (!skippable || !j.SkipInvalid && !j.early(record)):
			return j.refuse(record, err, skippable)
		}
		j.records = record.Number
		j.Progress(j.records, 0)
	}
	return advice.Wrap(ctx.Err(), "run the command again", "interrupted; nothing was loaded")
}

// refuse explains why Check stopped at a record.
func (j *Job) refuse(r Record, err error, skippable bool) error {
	if whole, ok := errors.AsType[refusal](err); ok {
		return advice.Refuse(whole.next, "%s; nothing was loaded", whole.cause)
	}
	next := "fix it, or load a complete and intact copy"
	if skippable {
		next = "fix it"
	}
	switch {
	case errors.Is(err, ErrCorrupt):
		next = "load a complete and intact copy"
	case errors.Is(err, input.ErrEncoding):
		next = "run the command again" + withEncoding
	case errors.Is(err, ErrUnknownFormat):
		next = forCSV + next
	}
	if skippable {
		next += ", or add --skip-invalid"
	}
	return advice.Refuse(next, "%s is invalid: %v; nothing was loaded", j.where(r.place()), err)
}

// pass reads an input once. Check and Load both use it, so they refuse the same inputs.
type pass struct {
	job    *Job
	reader *Reader
	keys   *duplicateFinder
}

func (j *Job) newPass(r *Reader) pass {
	if j.unit = "record"; r.Format == JSONLines || r.Format == CSV {
		j.unit = "line"
	}
	return pass{j, r, newDuplicateFinder()}
}

func (p pass) close() { p.keys.close() }

// next is Reader.Next, but returns what is to be stored, and refuses a record that would replace another.
func (p pass) next(ctx context.Context) (Record, error) {
	record, err := p.reader.Next()
	if err == nil && p.job.Adapt != nil {
		record.Key, record.Value, err = p.job.Adapt(record.Key, record.Value)
		err = invalid(err)
	}
	var conflict *sighting
	switch {
	case p.job.KeepLast || p.job.checked:
	case err == nil && record.Unique:
		conflict, err = p.keys.add(record)
	case err == io.EOF:
		if conflict, err = p.keys.finish(ctx); err == nil {
			err = io.EOF
		}
	}
	if conflict == nil {
		return record, err
	}
	next := "take the keys from a field or column that is unique"
	if p.reader.Format == DynamoDB {
		next = "create the table with the partition key and the sort key of the original"
	}
	return record, Refuse(next+", or add --keep-last to keep only the last record of each key",
		fmt.Sprintf("%s has the same key as an earlier one, %s, and a different value",
			p.where(conflict.Other), p.where(conflict.First)))
}

// where is Job.where, but also names the record's file if the input has several.
func (p pass) where(r place) string {
	if p.reader.Locate != nil {
		return p.reader.Locate(r.Number)
	}
	return p.job.where(r)
}
