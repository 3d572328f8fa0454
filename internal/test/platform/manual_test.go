package platform

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"testing/fstest"
)

// errorRecorder notes errors instead of failing the test.
type errorRecorder struct {
	testing.TB
	errors   []string
	cleanups []func()
}

func (r *errorRecorder) Cleanup(f func()) { r.cleanups = append(r.cleanups, f) }

func (r *errorRecorder) Errorf(format string, args ...any) {
	r.errors = append(r.errors, fmt.Sprintf(format, args...))
}

func TestManualReportsBlocksThatDidNotRun(t *testing.T) {
	block := func(fence, text string) string { return "```" + fence + "\n" + text + "\n```\n" }
	checkout := fstest.MapFS{
		"README.md": {Data: []byte(block("sh kubernetes", "helm"))},
		"docs/a.md": {Data: []byte(block("sh systemd", "echo one") + block("sh systemd", "echo two") + block("sh norun", "echo one") + block("sh", "echo one more"))},
	}
	r := &errorRecorder{TB: t}
	m := OpenManual(r, checkout, Systemd)
	bash := func(script string) *exec.Cmd { return exec.Command("bash", "-c", script) }
	if out := m.Run(t, bash, m.Block(t, "docs/a.md", "one")); out != "one\n" {
		t.Errorf("the block printed %q", out)
	}
	for _, cleanup := range r.cleanups {
		cleanup()
	}
	if len(r.errors) != 1 || !strings.HasPrefix(r.errors[0], "docs/a.md:4:") {
		t.Errorf("got %q, want one error about docs/a.md:4", r.errors)
	}
}
