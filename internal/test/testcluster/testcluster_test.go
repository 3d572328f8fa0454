//go:build unix

package testcluster

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
)

// verdict stands in for a test, and notes its failure instead of reporting it.
type verdict struct {
	testing.TB
	failed bool
}

func (v *verdict) Errorf(string, ...any) { v.failed = true }

func (v *verdict) Fatalf(string, ...any) {
	v.failed = true
	runtime.Goexit()
}

func fails(t *testing.T, test func(testing.TB)) bool {
	v := &verdict{TB: t}
	var running sync.WaitGroup
	running.Go(func() { test(v) })
	running.Wait()
	return v.failed
}

// script runs a shell script as node 0, until it has printed a line.
func script(t testing.TB, text string) *Processes {
	c := Attach(t, t.TempDir())
	c.StartCommand(0, exec.Command("sh", "-c", text))
	c.Node(0).Stdout.Next()
	return c
}

func exited(t testing.TB) *Processes {
	c := script(t, "echo")
	<-c.Node(0).Done()
	return c
}

// Many tests rely on these checks, and would keep passing without them.
func TestFailuresReachTheTest(t *testing.T) {
	for name, test := range map[string]func(testing.TB){
		"a node stops with an error": func(t testing.TB) {
			c := Create(t, Genesis(1))
			c.running[c.NodeDir(0)] = func() error { return io.EOF }
			c.StopAll()
		},
		"a process does not exit cleanly": func(t testing.TB) { script(t, "echo; exec sleep 60").Stop(0) },
		"a process exits before a stop":   func(t testing.TB) { exited(t).Stop(0) },
		"a process exits before a kill":   func(t testing.TB) { exited(t).Kill(0) },
		"a process exits before a line":   func(t testing.TB) { exited(t).Node(0).Stdout.Next() },
		"a command fails":                 func(t testing.TB) { NewCLI(t, "sh").Output("-c", "exit 1") },
		"a command has another exit code": func(t testing.TB) { NewCLI(t, "sh").Expect(1, "text", "-c", "echo text; exit 2") },
		"a command prints another text":   func(t testing.TB) { NewCLI(t, "sh").Expect(1, "text", "-c", "echo other; exit 1") },
		"a gateway prints no address":     func(t testing.TB) { NewCLI(t, "sh").Gateway() },
	} {
		if !fails(t, test) {
			t.Errorf("the test passes although %s", name)
		}
	}
	if fails(t, func(t testing.TB) {
		script(t, "echo; exec sleep 60").Kill(0)
		NewCLI(t, "sh").Expect(1, "text", "-c", "echo text >&2; exit 1")
	}) {
		t.Error("the test fails although all is as expected")
	}
}

func TestCommandsEndWithTheirTest(t *testing.T) {
	result, started := make(chan Result, 1), filepath.Join(t.TempDir(), "started")
	t.Run("abandons a command", func(t *testing.T) {
		go func() { result <- NewCLI(t, "sh").Run("-c", `: >"$0"; exec sleep 60`, started) }()
		Await(t, func() error { _, err := os.Stat(started); return err })
	})
	if r := <-result; r.Code != -1 {
		t.Errorf("it was not killed: %s", r)
	}
}
