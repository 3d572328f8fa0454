package doctor

import (
	"fmt"
	"time"

	"github.com/tagma-db/tagma/internal/base/shell"
)

// Limits are the thresholds beyond which a measurement is a problem.
type Limits struct {
	ClockSkew   time.Duration
	SyncTime    time.Duration
	LinkWait    time.Duration
	KeyAge      time.Duration
	BackupAge   time.Duration
	LockAge     time.Duration
	FreePercent int
	Revisions   int64
}

// DefaultLimits warn before the cluster suffers: replicas tolerate a second of skew,
// report a stall after a sync of 400 ms, and reject writes below 5% of free space.
func DefaultLimits() Limits {
	return Limits{ClockSkew: 500 * time.Millisecond, SyncTime: 100 * time.Millisecond, LinkWait: 50 * time.Millisecond,
		KeyAge: 90 * 24 * time.Hour, BackupAge: 26 * time.Hour, LockAge: 30 * time.Second, FreePercent: 10, Revisions: 100_000}
}

// Severity says whether a finding needs action.
type Severity string

// Severities.
const (
	OK      Severity = "ok"
	Note    Severity = "note" // may be intended, or could not be checked
	Problem Severity = "problem"
)

// Report is the JSON output of `tagma doctor`.
type Report struct {
	Format   int     `json:"format"`
	Problems int     `json:"problems"`
	Checks   []Check `json:"checks"`
}

// Check is the result of one kind of examination.
type Check struct {
	Name     string    `json:"name"`
	Result   Severity  `json:"result"` // the worst of its findings
	Summary  string    `json:"summary"`
	Findings []Finding `json:"findings"`
}

// Finding is one observation, with its remedy.
type Finding struct {
	Severity Severity `json:"severity"`
	Text     string   `json:"text"`
	Fix      string   `json:"fix"` // a shell command; words in capitals are placeholders
}

// examination is the input and the findings of one check.
type examination struct {
	Facts
	limits   Limits
	flags    string // that select the cluster
	findings []Finding
	absent   map[int]bool // the nodes that the check of reachability has explained
}

func (e *examination) found(severity Severity, fix, format string, args ...any) {
	e.findings = append(e.findings, Finding{severity, fmt.Sprintf(format, args...), e.exceptLiars(fix)})
}

// command returns a tagma command line for the examined cluster.
func (e *examination) command(format string, args ...any) string {
	before, after := shell.CutFlags(fmt.Sprintf(format, args...))
	return "tagma " + before + e.flags + after //quoted: the callers quote args, and flags is quoted when it is set
}

// Diagnose runs every check. Suggested commands get --dir, unless dir is empty.
func Diagnose(f Facts, limits Limits, dir string) Report {
	r, e := Report{Format: 1}, &examination{Facts: f.withoutLiars(), limits: limits}
	if dir != "" {
		e.flags = " --dir " + shell.Word(dir)
	}
	for _, check := range []struct {
		name string
		run  func() (summary string)
	}{
		{"reachability", e.reachability}, {"replicas", e.replicas}, {"clock skew", e.clocks}, {"disk space", e.diskSpace}, {"sync time", e.syncTime},
		{"versions", e.versions}, {"key age", e.keyAge}, {"backup", e.backup}, {"history", e.history}, {"placement", e.placement}, {"agreed time", e.agreedTime},
		{"links", e.links}, {"cpu", e.cpu}, {"locks", e.locks}, {"restores", e.restores}, {"quotas", e.quotas}, {"security", e.security},
		{"clients", e.clients}, {"load", e.load},
	} {
		e.findings = []Finding{}
		c := Check{Name: check.name, Result: OK, Summary: check.run()}
		if c.Findings = e.findings; len(c.Findings) > 0 || c.Summary == notChecked {
			c.Result = Note
		}
		for _, finding := range c.Findings {
			if finding.Severity == Problem {
				c.Result = Problem
				r.Problems++
			}
		}
		r.Checks = append(r.Checks, c)
	}
	return r
}

const notChecked = "not checked: no node supplied the figures"
