package cli

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTxnTrailingText(t *testing.T) {
	const txn = "\nput a 1\n\nput a 2\n\n"
	const parsed = "there is no cluster" // the command connects only after parsing
	expect := func(stdin *os.File, code int, want string) {
		t.Helper()
		var stderr strings.Builder
		a := &app{in: stdin, out: io.Discard, err: &stderr}
		if got := a.run(t.Context(), []string{"txn", "--dir", t.TempDir()}); got != code || !strings.Contains(stderr.String(), want) {
			t.Errorf("exit %d, %q; want exit %d, %q", got, stderr.String(), code, want)
		}
		if err := stdin.Close(); err != nil {
			t.Error(err)
		}
	}
	file := func(text string) *os.File {
		path := filepath.Join(t.TempDir(), "txn")
		written := os.WriteFile(path, []byte(text), 0o600)
		f, err := os.Open(path)
		if err = errors.Join(written, err); err != nil {
			t.Fatal(err)
		}
		return f
	}
	expect(file("\nput a 1"), exitFailed, parsed)
	expect(file(txn+" \r\n\n"), exitFailed, parsed)
	expect(file(txn+"put b 3\n"), exitUsage, `line 6: unexpected text "put b 3"`)
	expect(file(txn+"\n\nput b 3"), exitUsage, `line 8: unexpected text "put b 3"`)

	// The command must not wait for the writer of a pipe to close it.
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.WriteString(txn); err != nil {
		t.Fatal(err)
	}
	expect(r, exitFailed, parsed)
	if err := w.Close(); err != nil {
		t.Error(err)
	}
}
