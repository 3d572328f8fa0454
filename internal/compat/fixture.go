package compat

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"embed"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
)

// Fixture names a directory that the released binary wrote.
type Fixture string

// The first four are clusters with the directories node-0 to node-3, client and
// operator. All have the same contents.
const (
	Clean    Fixture = "clean"    // stopped with SIGTERM
	Killed   Fixture = "killed"   // stopped with kill -9 right after a write
	Replaced Fixture = "replaced" // node 2 was replaced
	Demo     Fixture = "demo"     // made with init --demo, so nodes accept --byzantine
	Backup   Fixture = "backup"   // the directories backup and operator
	Snapshot Fixture = "snapshot" // the file default.db, of the keyspace "default"
)

//go:embed testdata/*.tar.gz
var fixtures embed.FS

// Unpack returns a temporary directory with a copy of the fixture.
func Unpack(t testing.TB, f Fixture) string {
	t.Helper()
	compressed, err := fixtures.ReadFile("testdata/" + string(f) + ".tar.gz")
	check(t, err)
	archive, err := gzip.NewReader(bytes.NewReader(compressed))
	check(t, err)
	dir := t.TempDir()
	check(t, extract(archive, dir))
	return dir
}

// extract writes the directories and regular files of a tar archive into dir.
func extract(archive io.Reader, dir string) error {
	err := os.MkdirAll(dir, 0o755)
	for r := tar.NewReader(archive); err == nil; {
		err = extractNext(r, dir)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func extractNext(r *tar.Reader, dir string) error {
	h, err := r.Next()
	if err != nil {
		return err
	}
	path, mode := filepath.Join(dir, h.Name), h.FileInfo().Mode().Perm()
	switch {
	case !filepath.IsLocal(h.Name):
		return fmt.Errorf("archive entry %q is outside the archive", h.Name)
	case h.Typeflag == tar.TypeDir:
		return os.MkdirAll(path, mode)
	case h.Typeflag == tar.TypeReg:
		content, err := io.ReadAll(r)
		if err != nil {
			return err
		}
		return os.WriteFile(path, content, mode)
	}
	return nil
}
