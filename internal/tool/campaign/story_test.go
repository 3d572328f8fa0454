package campaign

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/sim"
)

func TestInterruptedRunLeavesTheOldStory(t *testing.T) {
	path := filepath.Join(t.TempDir(), "story")
	if err := os.WriteFile(path, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	c := Campaign{Runs: 1, Story: path}
	if _, err := c.Run(ctx); err == nil || !strings.Contains(err.Error(), "interrupted") {
		t.Errorf("the run ends with %v", err)
	}
	if got, err := os.ReadFile(path); string(got) != "old" {
		t.Errorf("the story is %q: %v", got, err)
	}
}

func TestReportCountsTheExcusesOfTheStory(t *testing.T) {
	c := Campaign{Runs: 1, Seed: 3, Story: filepath.Join(t.TempDir(), "story")}
	c.Options = sim.Options{Crash: true, Tier: "model", Messages: 3000}
	report, err := c.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	story, err := os.ReadFile(c.Story)
	if err != nil {
		t.Fatal(err)
	}
	want := strings.Count(string(story), "excused: injected faults\n")
	if got := report.Excused["injected faults"]; got != want || want == 0 {
		t.Errorf("the report counts %d excuses for injected faults, and the story has %d", got, want)
	}
}
