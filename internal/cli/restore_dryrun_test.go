package cli

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A command that is killed, as by SIGPIPE, leaves whatever is there while it runs.
func TestSavedValuesAppearOnlyWhenComplete(t *testing.T) {
	dir, value := t.TempDir(), strings.Repeat("v", 10_000)
	path := filepath.Join(dir, "later.jsonl")
	for _, failure := range []error{io.ErrClosedPipe, nil} {
		_, err := saveRecords(t.Context(), path, new(changedRows), func(write saveFunc) error {
			err := write([]byte("k"), []byte(value), time.Time{})
			if info, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the unfinished file has its name: %v, %v", info != nil, err)
			}
			return errors.Join(err, failure)
		})
		if left, _ := os.ReadDir(dir); !errors.Is(err, failure) || (len(left) == 0) != (failure != nil) {
			t.Errorf("after the failure %v, the error is %v, and the directory has %v", failure, err, left)
		}
	}
	if got := readText(t, path); got != `{"key":"k","value":"`+value+"\"}\n" {
		t.Errorf("the file has %d bytes", len(got))
	}
}

func TestSavedValuesReplaceNoFileThatAppearsMeanwhile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "later.jsonl")
	_, err := saveRecords(t.Context(), path, new(changedRows), func(saveFunc) error { return os.WriteFile(path, []byte("other"), 0o600) })
	if got := readText(t, path); err == nil || got != "other" {
		t.Errorf("the file has %q: %v", got, err)
	}
}
