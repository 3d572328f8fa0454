package mutants

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/compat/features"
)

// maxMutants limits the rows that an edit of the source can break. Those of featureRows follow the source, and do not count.
const maxMutants = 485

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// listedRows returns the mutants of checks/ and of the table.
func listedRows(t *testing.T) (listed []mutant) {
	names, _ := filepath.Glob("checks/*.txt") // the pattern is valid
	for _, name := range names {
		content, err := os.ReadFile(name)
		check(t, err)
		listed = append(listed, parseRows(filepath.ToSlash(name), string(content))...)
	}
	return append(listed, tableRows()...)
}

// ungated are the features that no code asks for any more: only running nodes use them, and those serve no older cluster.
var ungated = map[string]bool{"EndedLogins": true, "ClosedEpochs": true}

// featureRows turns off each feature of the frozen protocol versions. The workload of its name must then have another transcript.
func featureRows(t *testing.T, root string) (rows []mutant) {
	for version := features.FirstPinned; version <= features.LastPinned; version++ {
		for _, name := range features.Names(t, root, version) {
			if ungated[name] {
				continue
			}
			off := row{file: features.File, function: "Has", verb: "before", text: "return max(", with: "if f == " + name + " { return false }"}
			golden := fmt.Sprintf("./internal/test/compat/protocol%d TestGolden$/%s$", version, name)
			rows = append(rows, mutant{where: fmt.Sprintf("protocol%d/%s", version, name), name: "the feature is off",
				rows: []row{off}, catcher: parseCatcher("by", golden)})
		}
	}
	return rows
}

// locateAll finds mutants in the source. One that does not apply fails the test.
func locateAll(t *testing.T, tree sourceTree, rows []mutant) (all []mutant) {
	for _, m := range rows {
		located, err := tree.locate(m)
		if err != nil {
			t.Errorf("%s %s: %v", broken, m, err)
		}
		all = append(all, located...)
	}
	return all
}

// TestMutants requires that all mutants apply to the source, and that those which match
// the regular expression MUTANTS are caught.
func TestMutants(t *testing.T) {
	root, err := filepath.Abs("../..")
	check(t, err)
	tree, err := readTree(root)
	check(t, err)
	all, pattern := locateAll(t, tree, listedRows(t)), os.Getenv("MUTANTS")
	if len(all) > maxMutants {
		t.Errorf("there are %d mutants, want at most %d; delete rows that `make mutation-sample` can generate", len(all), maxMutants)
	}
	all = append(all, locateAll(t, tree, featureRows(t, root))...)
	t.Logf("%d mutants apply", len(all))
	if pattern == "" {
		return
	}
	only, err := regexp.Compile(pattern)
	check(t, err)
	chosen := slices.DeleteFunc(byCampaign(all), func(m mutant) bool { return pattern != "all" && !only.MatchString(m.String()) })
	if len(chosen) == 0 {
		t.Fatalf("MUTANTS=%s matches no mutant", pattern)
	}
	limit, err := time.ParseDuration(cmp.Or(os.Getenv("MUTANT_TIMEOUT"), "5m"))
	check(t, err)
	cache, err := os.UserCacheDir()
	check(t, err)
	cache = filepath.Join(cache, "tagma-mutants")
	check(t, os.MkdirAll(cache, 0o700))
	// The build has all mutants, so that every selection finds it in Go's build cache.
	shared, err := newBuild(root, t.TempDir(), sharedPatches(all))
	check(t, err)
	if out, err := shared.command(".", "go", "build", "./...").CombinedOutput(); err != nil {
		t.Fatalf("the mutants do not compile; update the rows for these lines: %v\n%s", err, out)
	}

	slices.SortStableFunc(chosen, func(a, b mutant) int { return cmp.Compare(a.cost(), b.cost()) })
	r, results := &runner{shared: shared, limit: limit, hints: cache}, &report{logs: cache, counts: map[status]int{}}
	var running sync.WaitGroup
	slots := make(chan struct{}, runtime.GOMAXPROCS(0))
	for _, m := range chosen {
		slots <- struct{}{}
		running.Go(func() {
			start := time.Now()
			results.add(m, r.judge(m), time.Since(start))
			<-slots
		})
	}
	running.Wait()
	t.Logf("%d mutants: %v", len(chosen), results.counts)
	if len(results.failed) > 0 {
		t.Errorf("not all were caught; run those again with: make mutants MUTANTS='^(%s):'", strings.Join(results.failed, "|"))
	}
}

// cost ranks a mutant by the time that it probably takes, so that most results come early.
func (m mutant) cost() int {
	if m.needsOwnBuild() {
		return 1000
	}
	return m.catcher.seeds
}

// report prints a line for each verdict, and keeps the output of those that need attention.
type report struct {
	logs   string // a directory
	mu     sync.Mutex
	counts map[status]int
	failed []string // places of rows
}

func (r *report) add(m mutant, v verdict, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts[v.status]++
	line := fmt.Sprintf("%-9s %5.1fs %s -- %.250s", v.status, took.Seconds(), m, oneLine(v.detail))
	if v.status != caught && v.status != exempt {
		r.failed = append(r.failed, m.where)
		log := filepath.Join(r.logs, shortHash(m.String())+".log")
		if err := os.WriteFile(log, []byte(v.output), 0o600); err != nil {
			log = err.Error()
		}
		line += " (output: " + log + ")"
	}
	fmt.Println(line)
}
