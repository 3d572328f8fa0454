//go:build unix

package launch

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

func TestProcessesShareALog(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	start := func(script string) *Process {
		p, err := Start(exec.Command("sh", "-c", script), log, (*exec.Cmd).Start)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		return p
	}
	first := start("echo first >&2")
	if err := first.Wait(); err != nil || !errors.Is(first.Stop(syscall.SIGTERM), os.ErrProcessDone) {
		t.Errorf("a process that exited by itself with %v counts as stopped", err)
	}
	second := start("echo second >&2; exit 3")
	if err := second.Wait(); err == nil || !second.Exited() || second.Log() != "second\n" {
		t.Errorf("the second process ended with %v and logged %q", err, second.Log())
	}
	if third := start("exec sleep 60"); third.Exited() || third.Stop(syscall.SIGTERM) == nil {
		t.Error("a process that a signal ended counts as stopped cleanly")
	}
}

func TestAwaitReturnsTheLastError(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	if err := Await(ctx, func() error { cancel(); return io.EOF }); err != io.EOF {
		t.Errorf("got %v", err)
	}
}
