package outcome

import (
	"context"
	"errors"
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

// Taken marks the error of a command that has left a path alone, because another process has created
// or locked it first. What Watch finds changed at or below that path is then the other's doing.
func Taken(path string, err error) error { return takenError{err, path} }

type takenError struct {
	error
	path string
}

func (e takenError) Unwrap() error { return e.error }

// taken reports whether an error from Taken, or from creating a file that exists, covers the target.
func (t target) taken(err error) bool {
	if e, ok := errors.AsType[takenError](err); ok {
		below, err := filepath.Rel(e.path, t.path)
		return err == nil && filepath.IsLocal(below)
	}
	e, ok := errors.AsType[*fs.PathError](err)
	return ok && e.Op == "create" && e.Path == t.path && errors.Is(e, fs.ErrExist)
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

// changes names what a command that has failed with err has certainly changed.
func (r *Record) changes(err error) (names []string) {
	if r.made.Load() {
		names = append(names, theCluster)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range r.targets {
		if !slices.Contains(names, t.path) && (t.told || t.changed() && !t.taken(err)) {
			names = append(names, t.path)
		}
	}
	return names
}
