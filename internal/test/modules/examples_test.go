package modules

import (
	"bytes"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

const (
	module    = "github.com/tagma-db/tagma"
	ownModule = "example.com/app"
	// version stays the same from run to run, because it is part of the build cache's keys.
	version = "v0.0.1"
)

// TestExamplesBuildOutsideTheModule copies the examples and their tests into a module of their own, which
// gets the working tree from a local git repository. It uses neither the network nor a replace directive.
func TestExamplesBuildOutsideTheModule(t *testing.T) {
	testenv.FullTier(t)
	source, repository, app := testcluster.Source(t), t.TempDir(), t.TempDir()
	publishLibrary(t, source, repository)
	copyExamples(t, source, app)

	// A private module cache keeps this version out of the user's, which serves the dependencies.
	env := []string{
		"GOPROXY=file://" + command(t, source, nil, "go", "env", "GOMODCACHE") + "/cache/download",
		"GOMODCACHE=" + t.TempDir(), "GOPRIVATE=" + module, "GONOPROXY=" + module, "GOSUMDB=off", "GOWORK=off",
		"GOFLAGS=-modcacherw -trimpath -buildvcs=false", "GIT_ALLOW_PROTOCOL=file", "GIT_CONFIG_COUNT=1",
		"GIT_CONFIG_KEY_0=url.file://" + repository + ".insteadOf", "GIT_CONFIG_VALUE_0=https://" + module,
	}
	command(t, app, env, "go", "mod", "edit", "-module", ownModule, "-require", module+"@"+version)
	command(t, app, env, "go", "mod", "download", module)
	compiled := command(t, app, env, "go", "list", "-export", "-test", "./...") // which links nothing
	for _, example := range []string{"bank", "counter", "ledger", "queue", "transparency"} {
		if !strings.Contains(compiled, ownModule+"/"+example+".test") {
			t.Errorf("the tests of %s are not among the compiled packages:\n%s", example, compiled)
		}
	}
}

// publishLibrary commits and tags what a program needs of the working tree.
func publishLibrary(t *testing.T, source, repository string) {
	for _, name := range strings.Fields("go.mod go.sum client gateway internal kv machine node service sim") {
		eachFile(t, source, name, func(path string, content []byte) {
			if !strings.HasSuffix(path, "_test.go") {
				writeFile(t, filepath.Join(repository, path), content)
			}
		})
	}
	env := []string{"GIT_CONFIG_GLOBAL=" + os.DevNull, "GIT_CONFIG_NOSYSTEM=1"}
	command(t, repository, env, "git", "init", "--quiet")
	command(t, repository, env, "git", "add", ".")
	command(t, repository, env, "git", "-c", "user.name=Test", "-c", "user.email=test@example.com", "commit", "--quiet", "-m", "tree")
	command(t, repository, env, "git", "tag", version)
}

// copyExamples gives app the directories in examples. It also gets the module's requirements, so that
// the go command looks for no version that the module cache may lack.
func copyExamples(t *testing.T, source, app string) {
	for _, name := range []string{"go.mod", "go.sum"} {
		eachFile(t, source, name, func(path string, content []byte) { writeFile(t, filepath.Join(app, path), content) })
	}
	eachFile(t, filepath.Join(source, "examples"), ".", func(path string, content []byte) {
		if strings.Contains(path, "/") { // the files at the top are this module's own tests
			writeFile(t, filepath.Join(app, path), bytes.ReplaceAll(content, []byte(module+"/examples"), []byte(ownModule)))
		}
	})
}

// eachFile reads a file, or all in a directory apart from testdata. Their paths are relative to root.
func eachFile(t *testing.T, root, name string, do func(path string, content []byte)) {
	tree := os.DirFS(root)
	err := fs.WalkDir(tree, name, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && entry.Name() == "testdata" {
			return fs.SkipDir
		}
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		content, err := fs.ReadFile(tree, path)
		if err == nil {
			do(path, content)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func writeFile(t *testing.T, path string, content []byte) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
}

// command runs a program in dir with further variables, and returns its standard output.
func command(t *testing.T, dir string, env []string, program string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	cmd.Env = append(cmd.Environ(), env...)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}
