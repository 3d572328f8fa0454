package reference

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

var exampleModule = fstest.MapFS{
	"low/low.go": {Data: []byte("package low\nconst Unit = 1 << 10")},
	"high/high.go": {Data: []byte(`// Package high is an example.
//
// # Rules
//
//   - The first.
//
// # Others
package high

import (
	"math"
	"time"

	"` + module + `low"
)

// file holds the
// keys.
const file = "keys"

const (
	largest = 3200 * low.Unit
	pause   = 90 * time.Second
	foreign = math.MaxInt8
)

const (
	first  = iota // the first one
	second        // the second one
	end
)

var (
	names = [end]string{"one", "two"}
	a     = limits{Burst: 2000}
	b     = limits{Burst: 3 << 19}
)

type limits struct {
	Burst  int ` + "`json:\"burst,omitempty\"`" + ` // at once
	Hidden int ` + "`json:\"-\"`" + `
}
`)},
}

func TestRender(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, exampleModule); err != nil {
		t.Fatal(err)
	}
	s := newSource(dir)
	for text, want := range map[string]string{
		`{{size (value "high.largest")}}, {{duration (value "high.pause")}}`:            "3,200 KiB, 90 s",
		`{{count (value "high.a.Burst")}}, {{size (value "high.b.Burst")}}`:             "2,000, 1.5 MiB",
		`{{millis (mul 60 (div 4000 2))}}, {{count 1002003}}, {{size 1025}}`:            "2 minutes, 1,002,003, 1,025 bytes",
		`{{with describe "high.file"}}{{.Name}}: {{.Doc}}{{end}}`:                       "keys: It holds the keys.",
		`{{range enum "high.first" "high.names"}}{{.Name}}: {{.Doc}} {{end}}`:           "one: The first one. two: The second one. ",
		`{{range fields "high.limits"}}{{.Name}}: {{.Doc}}{{end}}`:                      "burst: At once.",
		`{{section "high" "Rules"}}`:                                                    "  - The first.",
		"Group 0 has f+1 [links](0015-large.md) over IPv6, as `--timeout 30s` has none": "Group 0 has f+1 [links](0015-large.md) over IPv6, as `--timeout 30s` has none",
	} {
		if got, err := render(s, text, 0); got != want || err != nil {
			t.Errorf("%s gives %q and %v, want %q", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		`{{value "high.missing"}}`:   "high.missing does not exist",
		`{{value "high.foreign"}}`:   "is no constant",
		`{{value "high.a.Rate"}}`:    "is no constant",
		`{{value "high.file"}}`:      "is no integer",
		`{{constants "high.first"}}`: "end needs a comment",
		`{{section "high" "None"}}`:  "no heading",
		`It has 4,096 keys`:          "the number 4,096",
		`It has 8 keys`:              "the number 8",
		`It has 1 MiB`:               "the number 1 MiB",
	} {
		if _, err := render(s, text, 0); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s gives the error %v, want %q", text, err, want)
		}
	}
}

func TestFirstDifference(t *testing.T) {
	if a, b := firstDifference("same\nold\nsame\n", "same\nnew\nsame\n"); a != "old" || b != "new" {
		t.Errorf("the lines are %q and %q, want old and new", a, b)
	}
}
