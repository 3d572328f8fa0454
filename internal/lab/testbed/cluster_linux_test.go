package testbed

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// script returns a program that stands for tagma.
func script(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "tagma")
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+text), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestOnlyAMissingBinaryMustBeBuilt(t *testing.T) {
	for binary, want := range map[string]string{script(t, "echo the disk is full; exit 1"): "the disk is full: exit status 1", "bin/none": "name it with --tagma"} {
		_, err := Init(t.Context(), binary, filepath.Join(t.TempDir(), "cluster"), nil, nil)
		if err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// Node 0 is never ready without node 1.
func TestStartNamesTheNodeThatEnded(t *testing.T) {
	c := &Cluster{Binary: script(t, `case "$*" in *fail) echo the disk is full >&2;; *) exec sleep 600;; esac`), WorkDir: t.TempDir()}
	c.Add("")
	c.Add("").Flags = []string{"fail"}
	defer c.Close()
	if err := c.Up(t.Context()); err == nil || err.Error() != "node 1 did not start: the disk is full" {
		t.Error(err)
	}
}
