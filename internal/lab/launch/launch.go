package launch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
)

// Process is a child process whose standard error goes to a file.
type Process struct {
	Cmd *exec.Cmd // its ProcessState is valid once the process has exited

	log    string
	offset int64 // where this process began to write
	exited chan struct{}
	err    error // set before exited is closed
}

// Start starts cmd and appends its standard error to the file log. The function start is
// (*exec.Cmd).Start, or one that also places the process, such as a netns.Host's Start.
func Start(cmd *exec.Cmd, log string, start func(*exec.Cmd) error) (*Process, error) {
	file, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // the child has its own descriptor
	p := &Process{Cmd: cmd, log: log, exited: make(chan struct{})}
	if p.offset, err = file.Seek(0, io.SeekEnd); err != nil {
		return nil, err
	}
	cmd.Stderr = file
	if err := start(cmd); err != nil {
		return nil, err
	}
	go func() {
		p.err = cmd.Wait()
		close(p.exited)
	}()
	return p, nil
}

// Pid returns the process ID.
func (p *Process) Pid() int { return p.Cmd.Process.Pid }

// Done returns a channel that is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.exited }

// Exited reports whether the process has exited.
func (p *Process) Exited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// Wait waits for the process, and returns nil if it exited with code 0.
func (p *Process) Wait() error {
	<-p.exited
	return p.err
}

// Stop sends a signal and waits. It returns nil only if the process was still running,
// and then exited with code 0.
func (p *Process) Stop(signal os.Signal) error {
	err := p.Cmd.Process.Signal(signal)
	if err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return errors.Join(err, p.Wait())
}

// Kill ends the process as kill -9 does, unless it has exited, and waits for it.
func (p *Process) Kill() { _ = p.Stop(os.Kill) }

// Log returns up to 64 MiB of what this process has written to standard error. It is empty
// if the file cannot be read.
func (p *Process) Log() string {
	file, err := os.Open(p.log)
	if err != nil {
		return ""
	}
	defer func() { _ = file.Close() }() // it was only read
	text, _ := io.ReadAll(io.NewSectionReader(file, p.offset, 64<<20))
	return string(text)
}

// Run runs a program to its end. The error includes the program's output.
func Run(ctx context.Context, program string, args ...string) error {
	cmd := exec.CommandContext(ctx, program, args...)
	out, err := cmd.CombinedOutput()
	if err != nil && len(out) > 0 {
		return fmt.Errorf("%s:\n%s: %w", cmd, strings.TrimSpace(string(out)), err)
	} else if err != nil {
		return fmt.Errorf("%s: %w", cmd, err)
	}
	return nil
}

// Init runs `tagma init` with more flags, for nodes at the given addresses.
func Init(ctx context.Context, tagma, dir string, addresses []string, flags ...string) error {
	args := append([]string{"init", "--dir", dir}, flags...)
	for _, address := range addresses {
		args = append(args, "--node", address)
	}
	return Run(ctx, tagma, args...)
}

// NodeDir returns a node's data directory in a directory that `tagma init` made.
func NodeDir(dir string, id int) string { return filepath.Join(dir, fmt.Sprint("node-", id)) }

// Await calls try until it returns nil. If ctx ends first, it returns try's last error.
//
// The pause starts at 5 ms and never exceeds a second. It grows with the duration of an
// attempt and of the whole wait, so that polling does not starve a slow cluster.
func Await(ctx context.Context, try func() error) error {
	for began := time.Now(); ; {
		attempt := time.Now()
		err := try()
		if err == nil {
			return nil
		}
		if !async.Sleep(ctx, min(5*time.Millisecond+time.Since(attempt)+time.Since(began)/20, time.Second)) {
			return err
		}
	}
}
