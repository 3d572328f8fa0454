package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// recorder runs sections of the performance page, and saves each run as soon as it ends.
// An interruption therefore loses only the run that was under way.
type recorder struct {
	path    string
	here    origin
	records []record // of every origin, in the order of the file
	measure func(context.Context, pageSection) ([]cell, error)
}

// recordSections runs the sections that -record names: once, or with -publish as often as the page still needs.
// It returns every record of this checkout and machine.
func recordSections(ctx context.Context, o options, p *programs) ([]record, error) {
	here, err := currentOrigin(ctx)
	if err != nil {
		return nil, err
	}
	r := &recorder{path: filepath.Join(o.out, recordsFile), here: here}
	if r.records, err = readRecords(r.path); err != nil {
		return nil, err
	}
	if n := len(r.records); n > 0 && r.records[n-1].origin != here {
		log.Printf("the last recorded run is of %v; only runs of %v count now", r.records[n-1].origin, here)
	}
	plan := slices.DeleteFunc(slices.Clone(pageSections), func(s pageSection) bool {
		return !slices.Contains(o.record, s.name) && !slices.Contains(o.record, allSections)
	})
	if o.publish {
		plan = r.missingRuns(plan)
	}
	if err := r.prepare(ctx, plan, o.out, p); err != nil {
		return nil, err
	}
	err = r.run(ctx, plan)
	return recordsOf(r.records, here), err
}

// missingRuns returns the runs that the page still needs. They go round the sections,
// so that the runs of one section are far apart, and a noisy quarter of an hour affects only one of them.
func (r *recorder) missingRuns(sections []pageSection) (plan []pageSection) {
	own := recordsOf(r.records, r.here)
	for round := range pageRuns {
		for _, s := range sections {
			if countComplete(s.runs(own)) <= round {
				plan = append(plan, s)
			}
		}
	}
	return plan
}

// prepare checks the machine and builds all programs before the first run, because a failure of either is no result.
func (r *recorder) prepare(ctx context.Context, plan []pageSection, out string, p *programs) error {
	parsed := map[string]options{}
	for _, s := range plan {
		o, err := parseOptions(append(strings.Fields(s.args), "-out", filepath.Join(out, s.name)))
		if err != nil {
			return err
		}
		if err := o.checkNetwork(); err != nil {
			return err
		}
		parsed[s.name] = o
	}
	for _, s := range plan {
		if err := p.build(ctx, parsed[s.name]); err != nil {
			return err
		}
	}
	r.measure = func(ctx context.Context, s pageSection) ([]cell, error) {
		unix.Sync() // or etcd, which runs first, would wait for the writes of the builds and of the last run
		return runWorkloads(ctx, parsed[s.name], p)
	}
	now, err := currentOrigin(ctx)
	if err == nil && now != r.here {
		err = fmt.Errorf("the checkout went from commit %s to %s during the builds; run the command again", r.here.Commit, now.Commit)
	}
	return err
}

// run goes on after a run that fails, and records that too.
func (r *recorder) run(ctx context.Context, plan []pageSection) error {
	var failures error
	for i, s := range plan {
		log.Printf("recording %s, run %d of %d, with about %.0f min left in all: %s", s.name, i+1, len(plan), r.estimate(plan[i:]).Minutes(), s.args)
		began := time.Now()
		cells, err := r.measureInTime(ctx, s)
		if ctx.Err() != nil {
			return errors.Join(failures, fmt.Errorf("stopped in %s, and the runs before it are saved; make performance continues from there: %w", s.name, ctx.Err()))
		}
		next := record{origin: r.here, Section: s.name, Args: s.args, Seconds: time.Since(began).Seconds(), Cells: cells}
		if err != nil {
			log.Printf("%s failed: %v", s.name, err)
			next.Failure = err.Error()
			failures = errors.Join(failures, fmt.Errorf("section %s failed, which the page will say: %w", s.name, err))
		}
		if err := next.appendTo(r.path); err != nil {
			return errors.Join(failures, err)
		}
		r.records = append(r.records, next)
		if _, err := s.table([]record{next}); err != nil && next.Failure == "" {
			log.Printf("warning: %s: %v; if its row in sections.go is wrong, correct that, and run -publish alone", s.name, err)
		}
	}
	return failures
}

// measureInTime fails a run that hangs, as etcd's client does when its server has died, so that the other runs still take place.
func (r *recorder) measureInTime(ctx context.Context, s pageSection) ([]cell, error) {
	limit := 2*patience + time.Duration(3*s.minutes*float64(time.Minute))
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	cells, err := r.measure(ctx, s)
	if ctx.Err() != nil { // its figures may be of a part of a turn
		return nil, errors.Join(fmt.Errorf("the run has not ended within %v", limit), err)
	}
	return cells, err
}

// estimate expects each section to take as long as its last complete run on this machine, of whichever commit.
func (r *recorder) estimate(plan []pageSection) (total time.Duration) {
	for _, s := range plan {
		seconds := 60 * s.minutes
		for _, run := range s.runs(r.records) {
			if run.Machine == r.here.Machine && run.Failure == "" && run.Seconds > 0 {
				seconds = run.Seconds
			}
		}
		total += time.Duration(seconds * float64(time.Second))
	}
	return total
}
