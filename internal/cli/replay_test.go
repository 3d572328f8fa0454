package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReplayErrorsNameTheCause(t *testing.T) {
	path := filepath.Join(t.TempDir(), "replay.json")
	for text, want := range map[string]string{
		"":                          "line 1: unexpected end",
		"{\n\"seed\": NaN\n}":       "line 2: invalid character",
		`{"format":2,"seed":"1"}`:   "seed of type uint64",
		`{"format":9,"choices":{}}`: `"format" is 9`,
		`{"format":2}`:              `"choices" is missing`,
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if code, _, stderr := tagma(t, "", "sim", "--replay", path); code != exitFailed || !strings.Contains(stderr, want) {
			t.Errorf("%q: exit %d, %q; want %q", text, code, stderr, want)
		}
	}
}
