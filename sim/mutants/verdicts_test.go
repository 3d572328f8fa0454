package mutants

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

var sampleModule = map[string]string{
	"go.mod": "module sample\ngo 1.24\n",
	"p/p.go": `package p
const limit = 10
func Clamp(n int) (clamped int) {
	if n < 0 || n > limit {
		n = limit
	}
	return n
}
`,
	"p/p_test.go": `package p
import "testing"
func TestClamp(t *testing.T) {
	if a, b := Clamp(3), Clamp(20); a != 3 || b != 10 { t.Fatal("got", a, b) }
}
func TestAlwaysFails(t *testing.T) { t.Fatal("got nothing") }
`,
}

// TestVerdicts runs each verb, and reaches each verdict, in a small module.
func TestVerdicts(t *testing.T) {
	cases := []struct {
		rows string
		want status
	}{
		{"TestClamp => got 3 20\nnever n > limit", caught},
		{"TestClamp => got 10 10\nalways n < 0", caught},
		{"TestClamp => got 3 20\nskip n = limit", caught},
		{"TestClamp => got 3 7\nswap#2 limit => 7", caught},
		{"TestClamp => got 4 10\nbefore if n < 0 => n++", caught},
		{"TestClamp => got -3 -20\nedit } return n => }; return -n\nskip n = limit", caught},
		{"TestClamp => got 3 11\neverywhere = 10 => = 11", caught},
		{"TestClamp\nnever n < 0", survived},
		{"TestClamp => another message\nnever n > limit", misnamed},
		{"TestAlwaysFails\nnever n > limit", undecided},
		{"TestClamp\nbefore return n => select {}", undecided},
		{"TestClamp\nedit = 10 => = missing", broken},
	}
	root := t.TempDir()
	check(t, os.Mkdir(filepath.Join(root, "p"), 0o700))
	for name, text := range sampleModule {
		check(t, os.WriteFile(filepath.Join(root, name), []byte(text), 0o600))
	}
	tree, err := readTree(root)
	check(t, err)
	locate := func(rows string) ([]mutant, error) {
		return tree.locate(parseRows("rows", "mutant "+oneLine(rows)+"\nfile p/p.go\nby ./p "+rows)[0])
	}
	for _, rows := range []string{"TestClamp", "TestGone\nnever n < 0", "TestClamp\nnever n < 1", "TestClamp\nswap limit => 7", "TestClamp\nedit n < 0", "TestClamp\neverywhere gone => x"} {
		if _, err := locate(rows); err == nil {
			t.Errorf("%q applies", rows)
		}
	}
	var all []mutant
	for _, c := range cases {
		located, err := locate(c.rows)
		check(t, err)
		all = append(all, located...)
	}
	shared, err := newBuild(root, t.TempDir(), sharedPatches(all))
	check(t, err)
	for i, c := range cases {
		r := &runner{shared: shared, limit: time.Minute, hints: t.TempDir()}
		if strings.Contains(c.rows, "select {}") {
			r.limit = 100 * time.Millisecond
		}
		if v := r.judge(all[i]); v.status != c.want {
			t.Errorf("%q: got %+v, want %s", c.rows, v, c.want)
		}
	}
}
