package syncs

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// watches has each running *Watch as a key.
var watches sync.Map

func init() { vfs.Default = disk{vfs.Default} }

// Watch records the syncs of files and directories below its Dir.
type Watch struct {
	Dir string

	t      testing.TB
	mu     sync.Mutex
	synced []state // oldest first
}

// state is a file's content or a directory's names. It is found by identity, so it follows a renaming.
type state struct {
	file    os.FileInfo
	content string
}

// TempDir watches a new temporary directory until the test ends.
func TempDir(t testing.TB) *Watch {
	t.Helper()
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	w := &Watch{Dir: dir, t: t}
	watches.Store(w, nil)
	t.Cleanup(func() { watches.Delete(w) })
	return w
}

// RequireDurable fails the test unless each file or directory was last synced with the content or the names that it has now.
func (w *Watch) RequireDurable(paths ...string) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, path := range paths {
		now, err := read(path)
		if err != nil {
			w.t.Fatal(err)
		}
		if !w.durable(now) {
			w.t.Errorf("a power loss could undo the last change of %s", path)
		}
	}
}

func (w *Watch) durable(now state) bool {
	for _, then := range slices.Backward(w.synced) {
		if os.SameFile(then.file, now.file) {
			return then.content == now.content
		}
	}
	return false
}

func read(path string) (state, error) {
	file, err := os.Stat(path)
	if err != nil {
		return state{}, err
	}
	if file.IsDir() {
		entries, err := os.ReadDir(path)
		return state{file, fmt.Sprint(entries)}, err
	}
	content, err := os.ReadFile(path)
	return state{file, string(content)}, err
}

type disk struct{ vfs.FS }

func (d disk) Unwrap() vfs.FS { return d.FS }

func (d disk) OpenDir(name string) (vfs.File, error) {
	f, err := d.FS.OpenDir(name)
	return watched(f, name), err
}

func (d disk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.Create(name, category)
	return watched(f, name), err
}

func (d disk) OpenReadWrite(name string, category vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.OpenReadWrite(name, category, options...)
	return watched(f, name), err
}

// watched returns f itself, unless it is open and a Watch covers it.
func watched(f vfs.File, name string) vfs.File {
	for key := range watches.Range {
		w := key.(*Watch)
		if path, err := filepath.EvalSymlinks(name); f != nil && err == nil && strings.HasPrefix(path+"/", w.Dir+"/") {
			return file{f, path, w}
		}
	}
	return f
}

type file struct {
	vfs.File
	path  string
	watch *Watch
}

func (f file) Sync() error     { return f.record(f.File.Sync()) }
func (f file) SyncData() error { return f.record(f.File.SyncData()) }

// record passes on the result of a sync. It misses a file that was renamed while it was open.
func (f file) record(result error) error {
	f.watch.mu.Lock()
	defer f.watch.mu.Unlock()
	if now, err := read(f.path); result == nil && err == nil {
		f.watch.synced = append(f.watch.synced, now)
	}
	return result
}
