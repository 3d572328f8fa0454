package arch

import (
	"go/build"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"
)

// testRun is one `go test` command that runs its tests in full: in the long tier, and without -short.
type testRun struct {
	dir       string // of its module
	packages  []string
	tags      []string
	run, skip string
}

var (
	shellWord = regexp.MustCompile(`(?:'[^']*'|"[^"]*"|[^\s;&|'"])+|[;&|]`)
	// valueFlags are the flags of `go test` whose next word is a value, not a package.
	valueFlags = []string{"-C", "-tags", "-run", "-skip", "-timeout", "-parallel", "-count", "-p", "-bench", "-benchtime", "-exec"}
)

// parseTestRuns finds the runs in shell text. A command counts only if it starts with TIER=long.
func parseTestRuns(commands string) (runs []testRun) {
	for line := range strings.Lines(commands) {
		var words []string
		for _, word := range append(shellWord.FindAllString(line, -1), ";") {
			if !strings.Contains(";&|", word) {
				words = append(words, strings.NewReplacer(`'`, "", `"`, "").Replace(word))
				continue
			}
			if r, ok := parseTestRun(words); ok {
				runs = append(runs, r)
			}
			words = nil
		}
	}
	return runs
}

func parseTestRun(words []string) (_ testRun, ok bool) {
	at := slices.Index(words, "go")
	if at < 0 || at+1 == len(words) || words[at+1] != "test" {
		return testRun{}, false
	}
	otherTier := func(word string) bool { return strings.HasPrefix(word, "TIER=") && word != "TIER=long" }
	if !slices.Contains(words[:at], "TIER=long") || slices.ContainsFunc(words[:at], otherTier) {
		return testRun{}, false
	}
	var packages []string
	flags := map[string]string{}
	for i := at + 2; i < len(words); i++ {
		name, value, joined := strings.Cut(words[i], "=")
		if !joined && slices.Contains(valueFlags, name) && i+1 < len(words) {
			i++
			value = words[i]
		}
		if strings.HasPrefix(name, "-") {
			flags[name] = value
		} else if strings.HasPrefix(name, ".") {
			packages = append(packages, path.Clean(name))
		}
	}
	for _, name := range []string{"-short", "-list", "-c"} {
		if _, found := flags[name]; found {
			return testRun{}, false
		}
	}
	if packages == nil {
		packages = []string{"."}
	}
	return testRun{path.Clean(flags["-C"]), packages, strings.Split(flags["-tags"], ","), flags["-run"], flags["-skip"]}, true
}

// builds reports whether the run compiles a file on Linux.
func (r testRun) builds(m module, f *File) bool {
	named := slices.ContainsFunc(r.packages, func(pattern string) bool {
		prefix, recursive := strings.CutSuffix(pattern, "...")
		return pattern == f.Dir || (recursive && strings.HasPrefix(f.Dir+"/", prefix))
	})
	if r.dir != m.dir || !named {
		return false
	}
	linux := build.Default
	linux.GOOS, linux.CgoEnabled, linux.BuildTags, linux.JoinPath = "linux", false, r.tags, path.Join
	linux.OpenFile = func(name string) (io.ReadCloser, error) { return m.FS.Open(name) }
	built, _ := linux.MatchFile(f.Dir, path.Base(f.Path)) // a malformed constraint matches nothing
	return built
}

// selects reports whether the run has a test with all its subtests.
func (r testRun) selects(test string) bool {
	matches := func(pattern string) bool {
		matched, _ := regexp.MatchString(pattern, test) // with an invalid pattern, `go test` itself fails
		return matched
	}
	run, subtests, _ := strings.Cut(r.run, "/")
	skip, _, _ := strings.Cut(r.skip, "/")
	skipped := r.skip != "" && matches(skip)
	return matches(run) && subtests == "" && !skipped
}
