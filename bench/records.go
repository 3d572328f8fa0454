package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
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

func (o origin) String() string { return fmt.Sprintf("commit %s on %s", o.Commit, o.Machine) }

// record is one run of a section of the performance page.
type record struct {
	origin
	Section string
	Args    string
	Seconds float64 // that the run took
	Cells   []cell
	Failure string `json:",omitempty"`
}

// cell is one figure of a report. Row holds the labels of its row, separated by slashes,
// and ends with #2 in the second row of a table that has those labels.
type cell struct {
	Row, Column string
	Value       float64
}

func (r record) appendTo(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(file).Encode(r), file.Sync(), file.Close())
}

// readRecords returns every record, or none if there is no such file.
func readRecords(path string) (records []record, err error) {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	for decoder := json.NewDecoder(file); ; {
		var r record
		err := decoder.Decode(&r)
		if errors.Is(err, io.EOF) {
			return records, nil
		}
		if err != nil {
			return nil, fmt.Errorf("%s, record %d: %w", path, len(records)+1, err)
		}
		records = append(records, r)
	}
}

// latestRecords returns every record that has the origin of the last one.
func latestRecords(path string) ([]record, error) {
	records, err := readRecords(path)
	if err != nil {
		return nil, err
	}
	if len(records) == 0 {
		return nil, fmt.Errorf("%s has no runs; run make performance", path)
	}
	return recordsOf(records, records[len(records)-1].origin), nil
}

func recordsOf(records []record, from origin) []record {
	return slices.DeleteFunc(slices.Clone(records), func(r record) bool { return r.origin != from })
}

// runs returns the records of the section with its present arguments.
func (s pageSection) runs(records []record) []record {
	return slices.DeleteFunc(slices.Clone(records), func(r record) bool { return r.Section != s.name || r.Args != s.args })
}

// countComplete returns how many runs did not fail.
func countComplete(runs []record) (count int) {
	for _, r := range runs {
		if r.Failure == "" {
			count++
		}
	}
	return count
}

// currentOrigin names the last commit that changed more than Markdown pages, so that an edit of the manual
// does not make the runs void. It fails if the checkout differs from that commit in anything else.
func currentOrigin(ctx context.Context) (origin, error) {
	changed, statusErr := exec.CommandContext(ctx, "git", "-C", "..", "status", "--porcelain", "--", ":!*.md").Output()
	commit, commitErr := exec.CommandContext(ctx, "git", "-C", "..", "log", "-1", "--abbrev=8", "--format=%h", "--", ":!*.md").Output()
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
