package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/tool/launch"
)

// TestWorkloads runs every workload against the real servers, at a tiny size.
func TestWorkloads(t *testing.T) {
	dir := t.TempDir()
	tagma := filepath.Join(dir, "tagma")
	if err := launch.Run(t.Context(), "go", "build", "-C", "..", "-o", tagma, "./cmd/tagma"); err != nil {
		t.Fatal(err)
	}
	o, err := parseOptions(append(strings.Fields("-turns 1 -step 1000 -keys 2000 -max-keys 3000 -rounds 2"), "-tagma", tagma, "-out", dir))
	if err != nil {
		t.Fatal(err)
	}
	o.turn = 10 * time.Millisecond
	if err := run(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{
		"hot.md":        "| mixed | 256 | Tagma via gateway |",
		"hot.svg":       "hashicorp/raft",
		"growth.md":     "read and check all 3000 keys",
		"overwrite.svg": "Tagma disk",
	} {
		if text, err := os.ReadFile(filepath.Join(dir, file)); err != nil || !strings.Contains(string(text), want) {
			t.Errorf("%s lacks %q (%v)", file, want, err)
		}
	}
}
