package storage

import (
	"bytes"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// A start from the older manifest would forget synced votes, and delete the segment that has them.
func TestLogRefusesAManifestOlderThanItsSegments(t *testing.T) {
	fsys := NewCrashFS(seeded(1))
	l, _ := mustOpen(t, options(fsys), true)
	const manifestPath = logDir + "/" + manifestName
	older := bytes.Clone(fsys.file(t, manifestPath).disk)
	var want []kept
	for len(l.segments) < 2 {
		want = append(want, appendTo(l, strings.Repeat("x", 5000))...)
		mustSync(t, l)
	}
	for range 2 {
		want = append(want, appendTo(l, "vote")...)
		mustSync(t, l)
	}
	fsys = fsys.Crash()
	newest := bytes.Clone(fsys.file(t, manifestPath).disk)
	fsys.file(t, manifestPath).set(older)
	if _, got, err := openLog(options(fsys), false); !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), "newer than the manifest") {
		t.Fatalf("the log opens with %d of %d records: %v", len(got), len(want), err)
	}
	fsys.file(t, manifestPath).set(newest)
	_, got := mustOpen(t, options(fsys), false)
	same(t, got, want)
}

func TestLogWritesNoManifestThatItCouldNotRead(t *testing.T) {
	fsys := NewCrashFS(seeded(1))
	l, _ := mustOpen(t, options(fsys), true)
	want := appendTo(l, "vote")
	mustSync(t, l)
	l.segments = append(make([]segment, maxSegments-1), l.segments...)
	appendTo(l, strings.Repeat("x", int(l.o.SegmentBytes)))
	if _, err := l.Sync(); err == nil || !strings.Contains(err.Error(), "too many WAL segments") {
		t.Fatalf("got %v", err)
	}
	_, got := mustOpen(t, options(fsys.Crash()), false)
	same(t, got, want)
}

func TestStoreRefusesAWrongTableOfTreeFiles(t *testing.T) {
	for name, x := range map[string]struct {
		table func(first, second []byte) []byte
		want  error
	}{
		"intact":          {func(a, b []byte) []byte { return slices.Concat(a, b) }, nil},
		"truncated":       {func(a, b []byte) []byte { return slices.Concat(a, b[1:]) }, ErrDamaged},
		"out of order":    {func(a, b []byte) []byte { return slices.Concat(b, a) }, ErrDamaged},
		"a repeated file": {func(a, _ []byte) []byte { return slices.Concat(a, a) }, ErrDamaged},
		"a short file":    {func(a, b []byte) []byte { b[4]++; return slices.Concat(a, b) }, ErrDamaged}, // by 16 MiB
	} {
		fsys := NewCrashFS(seeded(1))
		r := mustOpenRows(t, fsys)
		appendNodes(t, r, 3) // the last file is not written yet
		must(t, r.trees.sync())
		var entries [2]wire.Writer
		for i, f := range r.trees.files()[:2] {
			entries[i].U32(f.number)
			entries[i].U32(f.size)
			entries[i].U32(f.crc)
		}
		generation := make([]byte, 8)
		must(t, r.db.Set(treesKey, append(generation, x.table(entries[0].B, entries[1].B)...), pebble.NoSync))
		must(t, errors.Join(r.db.Flush(), r.Close()))
		r, err := OpenPebble(fsys, rowsDir, small)
		if left := filesWith(t, fsys, treeSuffix); !errors.Is(err, x.want) || len(left) < 2 {
			t.Errorf("%s: got %v, and the tree files are %v", name, err, left)
		}
		if err == nil {
			must(t, r.Close())
		}
	}
}

// The node repairs a store only if its error is ErrDamaged.
func TestOnlyCorruptionCountsAsDamage(t *testing.T) {
	for cause, want := range map[error]bool{pebble.ErrCorruption: true, rowstore.ErrCorrupt: true, fs.ErrPermission: false} {
		r := mustOpenRows(t, NewCrashFS(seeded(1)))
		r.fail(cause)
		if err := r.Close(); !errors.Is(err, cause) || errors.Is(err, ErrDamaged) != want {
			t.Errorf("%v is reported as %v", cause, err)
		}
	}
}

type deniedStat struct{ FS }

func (deniedStat) Stat(string) (vfs.FileInfo, error) { return nil, fs.ErrPermission }

func TestInaccessibleFileDoesNotCountAsMissing(t *testing.T) {
	fsys := NewCrashFS(seeded(1))
	if _, _, err := openLog(options(deniedStat{fsys}), true); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("a new log: %v", err)
	}
	if _, err := NewRoom(deniedStat{fsys}, "/"); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("the disk reserve: %v", err)
	}
	if names, err := fsys.List("/"); err != nil || len(names) > 0 {
		t.Errorf("the disk has %v: %v", names, err)
	}
}

// Code that passes its tests on a CrashFS must not rely on calls that a real disk refuses, or does not make atomic.
func TestCrashFSRefusesInvalidCalls(t *testing.T) {
	fsys := NewCrashFS(seeded(1))
	must(t, errors.Join(fsys.MkdirAll("/a", 0o700), fsys.MkdirAll("/b", 0o700)))
	_, err := fsys.Create("/a/file", vfs.WriteCategoryUnspecified)
	must(t, err)
	readOnly, err := fsys.Open("/a/file")
	must(t, err)
	_, written := readOnly.WriteAt([]byte{1}, 0)
	_, created := fsys.Create("/a", vfs.WriteCategoryUnspecified)
	for name, x := range map[string]struct{ got, want error }{
		"a write to a read-only file":   {written, fs.ErrPermission},
		"a rename of a missing file":    {fsys.Rename("/a/missing", "/a/file"), fs.ErrNotExist},
		"a rename to another directory": {fsys.Rename("/a/file", "/b/file"), errors.ErrUnsupported},
		"a directory below a file":      {fsys.MkdirAll("/a/file/c", 0o700), fs.ErrExist},
	} {
		if !errors.Is(x.got, x.want) {
			t.Errorf("%s: got %v", name, x.got)
		}
	}
	if info, err := fsys.Stat("/a/file"); created == nil || err != nil || info.Size() != 0 {
		t.Errorf("replacing a directory with a file: %v; the file in it: %v, %v", created, info, err)
	}
}
