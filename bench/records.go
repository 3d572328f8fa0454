package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// recordsFile, in -out, has one record on each line. It only grows, so that no run can be left out for being slow.
const recordsFile = "runs.jsonl"

// origin says what was measured, and where. The performance page shows the runs of one origin.
type origin struct{ Commit, Machine string }

// record is one run of a section of the performance page.
type record struct {
	origin
	Section string
	Args    string
	Cells   []cell
	Failure string `json:",omitempty"`
}

// cell is one figure of a report. Row holds the labels of its row, separated by slashes,
// and ends with #2 in the second row of a table that has those labels.
type cell struct {
	Row, Column string
	Value       float64
}

// recordSections runs each section that -record names, and appends the result to the records. A failure is a result too.
func recordSections(ctx context.Context, o options) error {
	here, err := currentOrigin(ctx)
	if err != nil {
		return err
	}
	var failures error
	for _, s := range pageSections {
		if !slices.Contains(o.record, s.name) && !slices.Contains(o.record, allSections) {
			continue
		}
		log.Printf("recording %s: %s", s.name, s.args)
		next := record{origin: here, Section: s.name, Args: s.args}
		next.Cells, err = s.measure(ctx, o.out)
		if ctx.Err() != nil {
			return ctx.Err()
		} else if err != nil {
			next.Failure, failures = err.Error(), errors.Join(failures, err)
		}
		if err := next.appendTo(filepath.Join(o.out, recordsFile)); err != nil {
			return err
		}
	}
	return failures
}

func (s pageSection) measure(ctx context.Context, out string) ([]cell, error) {
	o, err := parseOptions(append(strings.Fields(s.args), "-out", filepath.Join(out, s.name)))
	if err != nil {
		return nil, err
	}
	return runWorkloads(ctx, o)
}

func (r record) appendTo(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(file).Encode(r), file.Close())
}

// latestRecords returns every record that has the origin of the last one.
func latestRecords(path string) (records []record, err error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("%w; run -record all first", err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	for decoder := json.NewDecoder(file); ; {
		var r record
		if err := decoder.Decode(&r); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, fmt.Errorf("%s, record %d: %w", path, len(records)+1, err)
		}
		records = append(records, r)
	}
	if len(records) == 0 {
		return nil, fmt.Errorf("%s is empty; run -record all first", path)
	}
	latest := records[len(records)-1].origin
	return slices.DeleteFunc(records, func(r record) bool { return r.origin != latest }), nil
}

// currentOrigin fails if the checkout differs from its commit in more than its pages.
func currentOrigin(ctx context.Context) (origin, error) {
	changed, statusErr := exec.CommandContext(ctx, "git", "-C", "..", "status", "--porcelain", "--", ":!*.md").Output()
	commit, commitErr := exec.CommandContext(ctx, "git", "rev-parse", "--short=8", "HEAD").Output()
	cpus, cpusErr := os.ReadFile("/proc/cpuinfo")
	var system unix.Sysinfo_t
	if err := errors.Join(statusErr, commitErr, cpusErr, unix.Sysinfo(&system)); err != nil {
		return origin{}, fmt.Errorf("-record needs Linux and a git checkout: %w", err)
	}
	if len(changed) > 0 {
		return origin{}, fmt.Errorf("-record names a commit, so commit or stash these changes first:\n%s", changed)
	}
	gibibytes := float64(system.Totalram) * float64(system.Unit) / (1 << 30)
	return origin{strings.TrimSpace(string(commit)), describeMachine(string(cpus), runtime.NumCPU(), gibibytes)}, nil
}

var (
	cpuModel        = regexp.MustCompile(`(?m)^model name\s*: (.*)$`)
	shaInstructions = regexp.MustCompile(`\b(sha_ni|sha2)\b`)
)

func describeMachine(cpuinfo string, cores int, gibibytes float64) string {
	model, sha := runtime.GOARCH, "without"
	if found := cpuModel.FindStringSubmatch(cpuinfo); found != nil {
		model = found[1]
	}
	if shaInstructions.MatchString(cpuinfo) {
		sha = "with"
	}
	return fmt.Sprintf("%d cores (%s, %s SHA instructions) and %.0f GiB of memory", cores, model, sha, gibibytes)
}
