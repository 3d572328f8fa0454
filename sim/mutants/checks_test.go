package mutants

import (
	"cmp"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// locateChecks returns all removals, and the files of the overlay by path from the module's root.
func locateChecks(t *testing.T) (all []removal, files map[string]string) {
	sources, files := map[string]*sourceFile{}, map[string]string{}
	for _, r := range readCheckRows(t) {
		if sources[r.file] == nil {
			f, err := parseSource(r.file)
			if err != nil {
				t.Errorf("%s: %v", r.where, err)
				continue
			}
			sources[r.file] = f
		}
		if err := sources[r.file].add(r); err != nil {
			t.Errorf("%s: %v", r.where, err)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(sources)) {
		f := sources[name]
		all, files[name] = append(all, f.removals...), f.patched()
		files[path.Join(path.Dir(name), "planted_bug.go")] = "package " + f.syntax.Name.Name + plantedDeclarations
	}
	return all, files
}

var failedTest = regexp.MustCompile(`--- FAIL: (\S+)|panic: .*`)

// TestChecks requires that all rows of checks/ apply. It then removes, one at a time, the
// checks whose rows match the regular expression CHECKS, and requires that a test fails.
func TestChecks(t *testing.T) {
	all, files := locateChecks(t)
	if os.Getenv("CHECKS") == "" {
		return
	}
	only, err := regexp.Compile(os.Getenv("CHECKS"))
	if err != nil {
		t.Fatalf("CHECKS: %v", err)
	}
	b, last := &overlayBuild{t.TempDir(), files, map[string]string{}}, map[[2]string]string{}
	var caught, redundant, missed int
	for _, m := range all {
		if !only.MatchString(m.String()) {
			continue
		}
		if m.redundant != "" {
			redundant++
			t.Logf("%s: redundant: %s", m, m.redundant)
			continue
		}
		tests := cmp.Or(m.tests, "Test") + ".*"
		catcher := [2]string{m.pkg, tests}
		if _, checked := last[catcher]; !checked {
			b.compile(t, m.pkg)
			if out, passed := b.run(m.pkg, tests); !passed || strings.Contains(out, "no tests to run") {
				t.Fatalf("%s: %s %s does not pass with all checks in place:\n%s", m.where, m.pkg, tests, out)
			}
			last[catcher] = ""
		}
		// Neighbouring checks mostly fail the same test, so that one runs first.
		out, passed := "", true
		if last[catcher] != "" {
			out, passed = b.run(m.pkg, last[catcher], "PLANTED_BUG="+m.id())
		}
		if passed {
			out, passed = b.run(m.pkg, tests, "PLANTED_BUG="+m.id())
		}
		if passed {
			missed++
			t.Errorf("%s: NOT CAUGHT by %s %s", m, m.pkg, tests)
			continue
		}
		if caught++; failedTest.MatchString(out) && !strings.Contains(tests, "/") {
			last[catcher] = failedTest.FindStringSubmatch(out)[1]
		}
		t.Logf("%s: %s", m, failedTest.FindString(out))
	}
	if t.Logf("%d removals caught, %d not caught, %d redundant", caught, missed, redundant); caught+missed+redundant == 0 {
		t.Error("CHECKS matches no row")
	}
}
