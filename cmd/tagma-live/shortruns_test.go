//go:build linux && hosts

package main

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// TestShortRuns requires that each command completes its short run and prints a result. It needs
// root, strace, iproute2 and nftables.
func TestShortRuns(t *testing.T) {
	dir := t.TempDir()
	bin := filepath.Join(dir, "bin")
	check(t, os.Mkdir(bin, 0o700))
	check(t, testenv.Build("../..", bin, "./cmd/tagma", "./cmd/tagma-live", "./examples/queue/cmd/..."))
	check(t, os.WriteFile(filepath.Join(bin, "records.jsonl"), records(500), 0o600))
	check(t, os.WriteFile(filepath.Join(bin, "fields.jsonl"), records(4000), 0o600))
	for _, name := range slices.Sorted(maps.Keys(shortRuns)) {
		t.Run(strings.ReplaceAll(name, " ", "-"), func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
			defer cancel()
			cmd := exec.CommandContext(ctx, filepath.Join(bin, "tagma-live"), strings.Fields(name+" "+shortRuns[name])...)
			cmd.Dir, cmd.Stderr, cmd.WaitDelay = dir, t.Output(), time.Minute
			cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // so that it removes its namespaces and mounts
			result, err := cmd.Output()
			t.Logf("%s", result)
			check(t, err)
			if len(result) == 0 {
				t.Error("the command printed no result")
			}
		})
	}
}

// records returns lines as tagma dump writes them, with values of 256 bytes.
func records(count int) []byte {
	var lines bytes.Buffer
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, 128)
	for i := range count {
		_, _ = random.Read(value) // it never fails
		fmt.Fprintf(&lines, `{"key":"record/%06d","value":"%x"}`+"\n", i, value)
	}
	return lines.Bytes()
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
