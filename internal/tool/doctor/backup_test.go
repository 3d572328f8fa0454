package doctor

import (
	"testing"
	"time"
)

func TestAgeOfTheLastBackup(t *testing.T) {
	now := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		facts   Facts
		want    Severity
		summary string
	}{
		{Facts{}, Note, "none is recorded"},
		{Facts{LastBackup: now.Add(-26 * time.Hour)}, OK, "the last backup is 26h0m0s old"},
		{Facts{LastBackup: now.Add(-27 * time.Hour)}, Problem, "the last backup is 27h0m0s old"},
		{Facts{LastBackup: now, DamagedFiles: 1}, Problem, "the last backup is 0s old, and earlier ones are damaged"},
	} {
		c.facts.Time = now
		e := &examination{Facts: c.facts, limits: DefaultLimits()}
		summary, got := e.backup(), OK
		for _, f := range e.findings {
			got = f.Severity
		}
		if got != c.want || summary != c.summary {
			t.Errorf("got %s, %q; want %s, %q", got, summary, c.want, c.summary)
		}
	}
}
