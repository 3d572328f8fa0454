package testcluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testport"
)

// commandLimit is the time after which a command counts as hanging, and is killed.
const commandLimit = 5 * time.Minute

// CLI runs the commands of one program. Its methods return modified copies.
type CLI struct {
	t       testing.TB
	binary  string
	workDir string
	env     []string
	stdin   string
}

// NewCLI returns a CLI for a binary. Each of env, as in "TAGMA_DIR=cluster", is added to
// the test's environment.
func NewCLI(t testing.TB, binary string, env ...string) CLI {
	return CLI{t: t, binary: binary, env: env}
}

// In sets the working directory.
func (c CLI) In(dir string) CLI {
	c.workDir = dir
	return c
}

// Env adds environment variables.
func (c CLI) Env(variables ...string) CLI {
	c.env = slices.Concat(c.env, variables)
	return c
}

// Stdin sets the standard input.
func (c CLI) Stdin(text string) CLI {
	c.stdin = text
	return c
}

// Command returns a command that is not started yet.
func (c CLI) Command(args ...string) *exec.Cmd {
	cmd := exec.Command(c.binary, args...)
	cmd.Dir = c.workDir
	cmd.Env, cmd.Stdin = append(cmd.Environ(), c.env...), strings.NewReader(c.stdin)
	return cmd
}

// Result is how a command ended, and what it printed.
type Result struct {
	Code           int // -1 if it did not start or a signal ended it
	Stdout, Stderr string

	command string
}

// Text returns the standard output, followed by the standard error.
func (r Result) Text() string { return r.Stdout + r.Stderr }

// String describes the result for a test's log.
func (r Result) String() string {
	return fmt.Sprintf("%s: exit code %d\n%s", r.command, r.Code, r.Text())
}

// Check returns an error unless the exit code is as given and Text contains want.
func (r Result) Check(code int, want string) error {
	if r.Code != code || !strings.Contains(r.Text(), want) {
		return fmt.Errorf("%s\nwant exit code %d and %q", r, code, want)
	}
	return nil
}

// Err returns an error unless the command succeeded.
func (r Result) Err() error { return r.Check(0, "") }

// Run runs a command to its end, or until the test ends. It never fails the test, so any
// goroutine may call it.
func (c CLI) Run(args ...string) Result {
	var stdout, stderr strings.Builder
	ctx, cancel := context.WithTimeout(context.Background(), commandLimit)
	defer cancel()
	c.t.Cleanup(cancel) // not the test's context, which has ended when a cleanup runs a command
	cmd := c.Command(args...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Start(); err != nil {
		return Result{Code: -1, Stderr: err.Error(), command: cmd.String()}
	}
	defer context.AfterFunc(ctx, func() { _ = cmd.Process.Signal(os.Kill) })()
	_ = cmd.Wait() // the exit code tells
	return Result{cmd.ProcessState.ExitCode(), stdout.String(), stderr.String(), cmd.String()}
}

// Output runs a command that must succeed, and returns its standard output.
func (c CLI) Output(args ...string) string {
	c.t.Helper()
	r := c.Run(args...)
	check(c.t, r.Err())
	return r.Stdout
}

// Expect runs a command whose Result must pass Check, logs it, and returns its Text.
func (c CLI) Expect(code int, want string, args ...string) string {
	c.t.Helper()
	began := time.Now()
	r := c.Run(args...)
	check(c.t, r.Check(code, want))
	c.t.Logf("$ %.200s (%v)\n%.1500s", strings.Join(args, " "), time.Since(began).Round(time.Millisecond), r.Text())
	return r.Text()
}

// Start runs a command in the Background.
func (c CLI) Start(args ...string) *Process {
	c.t.Helper()
	return Background(c.t, c.Command(args...))
}

// AddressFlags returns a flag such as --node n times, each with a reserved address.
func AddressFlags(t T, flag string, n int) (args []string) {
	for range n {
		args = append(args, flag, testport.Address(t))
	}
	return args
}
