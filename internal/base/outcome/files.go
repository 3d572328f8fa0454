package outcome

import (
	"context"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Watch names files and directories that the command is about to create or change. If it fails,
// those that differ from now count as changes. Of a directory, only the names and sizes of its own
// entries are compared, because a mistyped path may be a large tree, or that of a running cluster.
// Empty directories, locks and hidden scratch files do not count.
func Watch(ctx context.Context, paths ...string) {
	r := recordOf(ctx)
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, path := range paths {
		r.targets = append(r.targets, inspect(path))
	}
}

// Changed records a change in a place that Watch cannot see, such as a bucket.
func Changed(ctx context.Context, place string) {
	if r := recordOf(ctx); r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.targets = append(r.targets, target{path: place, told: true})
	}
}

// target is the state of a path.
type target struct {
	path    string
	told    bool             // by Changed
	file    fs.FileInfo      // nil unless it is a regular file
	entries map[string]int64 // of a directory: the sizes by name, with 0 for a subdirectory
}

func inspect(path string) target {
	t := target{path: path, entries: map[string]int64{}}
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
		t.file = info
	}
	for _, e := range visibleEntries(path) {
		if e.IsDir() {
			if len(visibleEntries(filepath.Join(path, e.Name()))) > 0 {
				t.entries[e.Name()] = 0
			}
		} else if info, err := e.Info(); err == nil {
			t.entries[e.Name()] = info.Size()
		}
	}
	return t
}

func visibleEntries(dir string) []fs.DirEntry {
	entries, _ := os.ReadDir(dir) // a missing directory is like an empty one
	return slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return strings.HasPrefix(e.Name(), ".") || e.Name() == "LOCK" })
}

func (t target) changed() bool {
	now := inspect(t.path)
	if t.file == nil || now.file == nil {
		return t.file != nil || now.file != nil || !maps.Equal(t.entries, now.entries)
	}
	return !os.SameFile(t.file, now.file) || t.file.Size() != now.file.Size() || !t.file.ModTime().Equal(now.file.ModTime())
}

// changes names what the command has certainly changed.
func (r *Record) changes() (names []string) {
	if r.made.Load() {
		names = append(names, "the cluster")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range r.targets {
		if !slices.Contains(names, t.path) && (t.told || t.changed()) {
			names = append(names, t.path)
		}
	}
	return names
}
