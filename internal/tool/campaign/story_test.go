package campaign

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestInterruptedRunLeavesTheOldStory(t *testing.T) {
	path := filepath.Join(t.TempDir(), "story")
	if err := os.WriteFile(path, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	c := Campaign{Runs: 1, Story: path}
	c.Options.Protocol = 1
	if _, err := c.Run(ctx); err == nil || !strings.Contains(err.Error(), "interrupted") {
		t.Errorf("the run ends with %v", err)
	}
	if got, err := os.ReadFile(path); string(got) != "old" {
		t.Errorf("the story is %q: %v", got, err)
	}
}
