package sim

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// A run becomes small and still shows what it is kept for; its file makes the
// same run.
func TestShrink(t *testing.T) {
	testenv.FullTier(t)
	const shows = "left: primary restarted"
	runs := 0
	var last Result
	small := Shrink(Script{Format: ScriptFormat, Seed: 3, Shows: shows, Options: Options{Crash: true}}, func(r *Result) bool {
		if r.Violation != "" || !slices.Contains(r.Marks, shows) {
			return false
		}
		last = *r
		return true
	}, func() bool { runs++; return runs <= 150 })
	if small.Choices == nil || last.Delivered > 2000 || last.Operations > 50 {
		t.Errorf("after %d runs still %d messages and %d operations", runs, last.Delivered, last.Operations)
	}
	text, err := json.Marshal(small)
	if err != nil {
		t.Fatal(err)
	}
	var again Script
	if err := json.Unmarshal(text, &again); err != nil {
		t.Fatal(err)
	}
	if r := again.Run(); r.Trace != last.Trace {
		t.Error("its file makes another run")
	}
	t.Logf("%d messages, %d operations, %d bytes", last.Delivered, last.Operations, len(text))
	if path := os.Getenv("SIM_SCRIPT"); path != "" {
		os.WriteFile(path, text, 0o644)
	}
}

// TestScripts makes the runs that once broke an invariant.
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.json")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var s Script
		if err := json.Unmarshal(text, &s); err != nil || s.Format != ScriptFormat {
			t.Fatalf("%s is no script of this build: %v", file, err)
		}
		if r := s.Run(); r.Violation != "" {
			t.Errorf("%s, once %s: %s", file, s.Shows, r.Violation)
		}
	}
}
