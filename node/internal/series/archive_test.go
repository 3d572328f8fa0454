package series

import (
	"archive/tar"
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

func archiveOf(h tar.Header) []byte {
	var raw bytes.Buffer
	out := tar.NewWriter(&raw)
	must(0, out.WriteHeader(&h))
	must(out.Write(make([]byte, h.Size)))
	must(0, out.Close())
	return raw.Bytes()
}

var hostileHeaders = []tar.Header{{Name: "../outside"}, {Name: "link", Typeflag: tar.TypeSymlink, Linkname: ".."}, {Name: "large", Size: 101}}

func TestHostileArchiveIsRefused(t *testing.T) {
	for _, h := range hostileHeaders {
		if err := unpackFiles(bytes.NewReader(archiveOf(h)), 100, filepath.Join(t.TempDir(), "in")); !errors.Is(err, errArchive) {
			t.Errorf("%s: %v", h.Name, err)
		}
	}
}

func TestPackLeavesNoSecondCopy(t *testing.T) {
	w, dir := must(newFixture(t, 0).Create(Recipients{})), t.TempDir()
	must(0, os.WriteFile(filepath.Join(dir, "rows"), []byte("value"), 0o600))
	must(w.Pack(dir))
	must(0, w.Close())
	if left := must(os.ReadDir(dir)); len(left) > 0 {
		t.Errorf("%v is left", left)
	}
}

func FuzzArchive(f *testing.F) {
	for _, h := range append(hostileHeaders, tar.Header{Name: "rows/1.sst", Size: 10}) {
		f.Add(archiveOf(h))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		root, left := t.TempDir(), int64(100)
		dir := filepath.Join(root, "in")
		allocs.Check(t, len(raw), allocs.Limit{PerByte: 128, Fixed: 4 * bufferBytes}, func() {
			_ = unpackFiles(bytes.NewReader(raw), left, dir) // only what it writes counts
		})
		must(0, filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
			if err == nil && !info.IsDir() {
				if left -= info.Size(); left < 0 || info.Mode() != 0o600 || !strings.HasPrefix(path, dir) {
					t.Errorf("it wrote %s with mode %v and %d bytes", path, info.Mode(), info.Size())
				}
			}
			return err
		}))
	})
}
