package doctor

import (
	"archive/zip"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"time"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// maxEntry bounds the bytes taken from a log, a listing or a monitor's page.
const maxEntry = 8 << 20

// Bundle writes a zip archive for a bug report. It has no way to copy a data directory:
// WALs, stores and raw evidence contain stored values.
type Bundle struct {
	Files   []string // names of the entries
	Skipped []string // what could not be collected, and why

	archive *zip.Writer
	err     error // the first from writing
}

// NewBundle starts an archive. Close reports any failure to write it.
func NewBundle(w io.Writer) *Bundle { return &Bundle{archive: zip.NewWriter(w), Skipped: []string{}} }

// Skip records that something could not be collected.
func (b *Bundle) Skip(name string, err error) {
	b.Skipped = append(b.Skipped, health.OneLine(name+": "+err.Error()))
}

func (b *Bundle) add(name string, content []byte, err error) {
	if err != nil {
		b.Skip(name, err)
		return
	}
	w, err := b.archive.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: time.Now()})
	if err == nil {
		_, err = w.Write(content)
	}
	b.Files, b.err = append(b.Files, name), cmp.Or(b.err, err)
}

// AddJSON adds a value.
func (b *Bundle) AddJSON(name string, value any) {
	text, err := json.MarshalIndent(value, "", "  ")
	b.add(name, append(text, '\n'), err)
}

// AddLog adds the end of a log, without the stored keys that it names. It skips a key or a data file named by mistake.
func (b *Bundle) AddLog(name, path string) {
	text, err := readTail(path)
	if bytes.Contains(text, []byte("PRIVATE KEY")) || bytes.IndexByte(text, 0) >= 0 {
		err = fmt.Errorf("%s contains a private key or is not UTF-8 text", path)
	}
	if err != nil {
		b.Skip(name, err)
		return
	}
	text, omitted := redactLog(string(text))
	if omitted > 0 {
		b.Skip(name, fmt.Errorf("%d lines, which are not in the format of Tagma's logs and could have stored data", omitted))
	}
	b.add(name, text, nil)
}

func readTail(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	f, err := asowner.Open(path)
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.NewSectionReader(f, max(0, info.Size()-maxEntry), maxEntry))
	return text, errors.Join(err, f.Close())
}

// AddListing adds the names, modes, sizes and times of the files under dir.
func (b *Bundle) AddListing(name, dir string) {
	var text []byte
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		switch {
		case len(text) > maxEntry:
			return fs.SkipAll
		case err == nil:
			text = fmt.Appendf(text, "%v %12d %s %s\n", info.Mode(), info.Size(), info.ModTime().UTC().Format(time.RFC3339), path)
		case path == ".":
			return fmt.Errorf("%s: %w", dir, err)
		default: // a running node deletes files
			text = fmt.Appendln(text, err)
		}
		return nil
	})
	b.add(name, text, err)
}

// AddMonitor adds the pages of a node's monitoring listener. These profiles hold call
// stacks and counts, and no arguments or memory contents.
func (b *Bundle) AddMonitor(ctx context.Context, prefix, address string, timeout time.Duration) {
	for _, page := range []struct{ name, path string }{
		{"metrics.txt", "/metrics"}, {"state.json", "/debug/state"}, {"goroutines.txt", "/debug/pprof/goroutine?debug=1"}, {"heap.pprof", "/debug/pprof/heap"},
	} {
		content, err := fetch(ctx, "http://"+address+page.path, timeout)
		b.add(prefix+"/"+page.name, content, err)
	}
}

// fetch follows no redirect and uses no proxy.
func fetch(ctx context.Context, url string, timeout time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(io.LimitReader(response.Body, maxEntry))
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s answered with status %d", url, response.StatusCode)
	}
	return content, errors.Join(err, response.Body.Close())
}

// Close completes the archive.
func (b *Bundle) Close() error {
	b.AddJSON("skipped.json", b.Skipped)
	return cmp.Or(b.err, b.archive.Close())
}
