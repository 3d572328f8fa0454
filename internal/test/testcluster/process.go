package testcluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// Process is a child process of a test.
type Process struct {
	*launch.Process
	Stdout, Stderr *Stream
}

// Background starts a command. When the test ends, the process gets SIGTERM, and is killed
// if it still runs a minute later. The end of its output is printed if the test failed.
func Background(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	dir := t.TempDir()
	stdout, err := os.Create(filepath.Join(dir, "stdout"))
	check(t, err)
	cmd.Stdout = stdout
	stderr := filepath.Join(dir, "stderr")
	child, err := launch.Start(cmd, stderr, startChild)
	check(t, errors.Join(err, stdout.Close()))
	p := &Process{child, &Stream{t: t, writer: child, path: stdout.Name()}, &Stream{t: t, writer: child, path: stderr}}
	t.Cleanup(func() { shutDown(t, child, p.Stdout.String) })
	return p
}

func shutDown(t testing.TB, p *launch.Process, stdout func() string) {
	defer time.AfterFunc(time.Minute, p.Kill).Stop()
	_ = p.Stop(syscall.SIGTERM) // it may have exited
	if t.Failed() {
		tail := func(text string) string { return text[max(0, len(text)-64<<10):] }
		t.Logf("%s: %v\n%s%s", p.Cmd, p.Cmd.ProcessState, tail(stdout()), tail(p.Log()))
	}
}

// Stream is the standard output or error of a Process.
type Stream struct {
	t      testing.TB
	writer *launch.Process
	path   string
	read   int // the bytes that Next has consumed
}

// String returns all that was written so far.
func (s *Stream) String() string {
	text, err := os.ReadFile(s.path)
	check(s.t, err)
	return string(text)
}

// Next waits for the next line and returns it without the newline. It fails the test if the
// process exits first.
func (s *Stream) Next() (line string) {
	s.t.Helper()
	Until(s.t, fmt.Sprint("a line from ", s.writer.Cmd), func() (complete bool) {
		exited := s.writer.Exited() // before reading, so that no output is missed
		if line, _, complete = strings.Cut(s.String()[s.read:], "\n"); exited && !complete {
			s.t.Fatalf("%s ended before it printed another line: %v", s.writer.Cmd, s.writer.Cmd.ProcessState)
		}
		return complete
	})
	s.read += len(line) + 1
	return line
}

// Find calls Next until a line contains text, and returns what follows text in that line.
func (s *Stream) Find(text string) string {
	s.t.Helper()
	for {
		if _, rest, found := strings.Cut(s.Next(), text); found {
			return rest
		}
	}
}

// Processes runs the nodes of a directory laid out as by `tagma init`, each as a process.
// They are killed when the test ends.
type Processes struct {
	Dir string

	t     testing.TB
	nodes map[int]*Process // the latest of each node, by ID
}

// Attach returns the cluster in dir, with no node running.
func Attach(t testing.TB, dir string) *Processes {
	return &Processes{Dir: dir, t: t, nodes: map[int]*Process{}}
}

// Init runs `tagma init` with more flags, for nodes on reserved ports. No node runs yet.
func (c CLI) Init(dir string, nodes int, flags ...string) *Processes {
	c.t.Helper()
	c.Output(append([]string{"init", "--dir", dir, "--nodes", strconv.Itoa(nodes), "--base-port", strconv.Itoa(testport.Range(c.t, nodes))}, flags...)...)
	return Attach(c.t, dir)
}

// NodeDir returns a node's data directory.
func (c *Processes) NodeDir(id int) string { return launch.NodeDir(c.Dir, id) }

// Node returns a node's latest process.
func (c *Processes) Node(id int) *Process { return c.nodes[id] }

// Start runs a node with a binary and flags of `tagma start`. It does not wait.
func (c *Processes) Start(id int, tagma string, flags ...string) {
	c.t.Helper()
	c.StartCommand(id, exec.Command(tagma, append([]string{"start", c.NodeDir(id)}, flags...)...))
}

// StartAll is Start for the nodes from 0 up to the first that has no directory.
func (c *Processes) StartAll(tagma string, flags ...string) {
	c.t.Helper()
	for id := 0; id == 0 || exists(c.NodeDir(id)); id++ {
		c.Start(id, tagma, flags...)
	}
}

// StartCommand is Start for a program that has its own command line.
func (c *Processes) StartCommand(id int, cmd *exec.Cmd) {
	c.t.Helper()
	c.nodes[id] = Background(c.t, cmd)
	c.t.Cleanup(c.nodes[id].Kill)
}

// Stop sends SIGTERM to each node, and requires that it was running and exits cleanly.
func (c *Processes) Stop(ids ...int) {
	c.t.Helper()
	for _, id := range ids {
		if err := c.nodes[id].Stop(syscall.SIGTERM); err != nil {
			c.t.Fatalf("stopping node %d: %v", id, err)
		}
	}
}

// Kill ends each node as kill -9 does, and requires that it was running.
func (c *Processes) Kill(ids ...int) {
	c.t.Helper()
	for _, id := range ids {
		if err := c.nodes[id].Stop(os.Kill); errors.Is(err, os.ErrProcessDone) {
			c.t.Fatalf("killing node %d: %v", id, err)
		}
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
