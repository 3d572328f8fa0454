package mutants

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// switched is a planted bug that shares one build with all others of its kind. The
// environment of the test process says which of them is active.
type switched struct {
	Name  string
	Edits []edit
	// Catcher is a scenario of sim/internal/cluster, or "./package TestName".
	Catcher string
	// Want is a regular expression for the violation, or for the output of the failing test.
	Want string
}

// edit replaces text that occurs exactly once in a file, after the edits of earlier bugs.
// In New, BUG is a condition that holds only while this bug is active.
type edit struct{ File, Old, New string }

func replace(file, old, with string) []edit { return []edit{{file, old, with}} }

// before runs statements ahead of the one that starts with anchor.
func before(file, anchor, statements string) []edit {
	return replace(file, anchor, "if BUG { "+statements+" }\n"+anchor)
}

// always and never fix the value of a condition.
func always(file, condition string) []edit { return replace(file, condition, "(BUG || "+condition+")") }
func never(file, condition string) []edit {
	return replace(file, condition, "(!BUG && ("+condition+"))")
}

const (
	moduleRoot = "../.."
	simulator  = "./sim/internal/cluster"
)

var (
	packageClause = regexp.MustCompile(`(?m)^package \w+`)
	violation     = regexp.MustCompile(`seed (\d+) violates (.*)`)
)

// patchedSources returns the files of the overlay, by path from the module's root.
func patchedSources(t *testing.T) map[string]string {
	files := map[string]string{}
	for _, m := range clusterBugs {
		for _, e := range m.Edits {
			if files[e.File] == "" {
				source, err := os.ReadFile(filepath.Join(moduleRoot, e.File))
				if err != nil {
					t.Fatal(err)
				}
				files[e.File] = string(source)
				files[filepath.Join(filepath.Dir(e.File), "planted_bug.go")] = string(packageClause.Find(source)) +
					"\nimport \"os\"\nvar plantedBug = os.Getenv(\"PLANTED_BUG\")\n"
			}
			if count := strings.Count(files[e.File], e.Old); count != 1 {
				t.Errorf("%s: %s contains %q %d times, not once", m.Name, e.File, e.Old, count)
			}
			files[e.File] = strings.Replace(files[e.File], e.Old, strings.ReplaceAll(e.New, "BUG", fmt.Sprintf("(plantedBug == %q)", m.Name)), 1)
		}
	}
	return files
}

// overlayBuild builds each package's tests once, with all bugs in place.
type overlayBuild struct {
	dir      string
	files    map[string]string
	binaries map[string]string
}

func (b *overlayBuild) write(t *testing.T, name string, content []byte) string {
	path := filepath.Join(b.dir, strings.ReplaceAll(name, "/", "_"))
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func (b *overlayBuild) compile(t *testing.T, pkg string) {
	if b.binaries[pkg] != "" {
		return
	}
	paths := map[string]string{}
	for name, source := range b.files {
		paths[name] = b.write(t, name, []byte(source))
	}
	overlay, err := json.Marshal(struct{ Replace map[string]string }{paths})
	if err != nil {
		t.Fatal(err)
	}
	b.binaries[pkg] = filepath.Join(b.dir, fmt.Sprint(len(b.binaries), ".test"))
	cmd := exec.Command("go", "test", "-overlay", b.write(t, "overlay.json", overlay), "-vet=off", "-ldflags=-w", "-c", "-o", b.binaries[pkg], pkg)
	cmd.Dir = moduleRoot
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("the mutants do not build: %v\n%s", err, out)
	}
}

func (b *overlayBuild) run(pkg, test string, env ...string) (output string, passed bool) {
	cmd := exec.Command(b.binaries[pkg], "-test.run", "^"+test+"$", "-test.failfast", "-test.timeout", "2m")
	cmd.Dir, cmd.Env = filepath.Join(moduleRoot, pkg), append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	return string(out), err == nil
}

// catch requires that a test or a seed fails with the bug, and passes without it.
func (b *overlayBuild) catch(t *testing.T, m switched, pkg, test string) {
	var env []string
	if pkg == simulator {
		env = []string{"GOMAXPROCS=1", "CLUSTER_SCENARIO=" + m.Catcher, "CLUSTER_SEED=1", "CLUSTER_RUNS=40"}
	}
	out, passed := b.run(pkg, test, append(env, "PLANTED_BUG="+m.Name)...)
	if passed {
		t.Fatal("not caught")
	}
	where := m.Catcher
	if found := violation.FindStringSubmatch(out); found != nil {
		where, out, env = where+" seed "+found[1], found[2], append(env, "CLUSTER_SEED="+found[1], "CLUSTER_RUNS=1")
	}
	reason := regexp.MustCompile("(?:" + m.Want + ").*").FindString(out)
	if reason == "" {
		t.Fatalf("%s failed, but not with %q:\n%s", where, m.Want, out)
	}
	if out, passed := b.run(pkg, test, env...); !passed {
		t.Fatalf("%s also fails without the bug:\n%s", where, out)
	}
	t.Logf("%s: %s", where, reason)
}

// TestClusterMutants checks that all edits apply, and catches the bugs whose names
// match the regular expression CLUSTER_MUTANTS.
func TestClusterMutants(t *testing.T) {
	b, only := &overlayBuild{t.TempDir(), patchedSources(t), map[string]string{}}, os.Getenv("CLUSTER_MUTANTS")
	for _, m := range clusterBugs {
		if t.Failed() || only == "" || !regexp.MustCompile(only).MatchString(m.Name) {
			continue
		}
		pkg, test, named := strings.Cut(m.Catcher, " ")
		if !named {
			pkg, test = simulator, "TestCampaign"
		}
		b.compile(t, pkg)
		t.Run(m.Name, func(t *testing.T) {
			t.Parallel()
			b.catch(t, m, pkg, test)
		})
	}
}
