package inject

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/lab/launch"
)

// Pause stops a process until [Resume].
func Pause(p *launch.Process) error {
	if err := p.Cmd.Process.Signal(signalPause); err != nil {
		return err
	}
	return AwaitPaused(p.Cmd.Process.Pid)
}

// AwaitPaused waits until a SIGSTOP has taken effect. Linux hands the signal to one thread, and
// the others keep running until that one has finished its system call and been scheduled. On a
// busy machine, that is long enough for a node to vote. Without /proc, AwaitPaused returns at once.
func AwaitPaused(pid int) error {
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
		if err != nil || !slices.ContainsFunc(threads, canRun) {
			return err
		}
	}
	return fmt.Errorf("process %d still runs a minute after SIGSTOP", pid)
}

// canRun reports whether the thread with this stat file is neither stopped nor ended.
func canRun(statFile string) bool {
	stat, err := os.ReadFile(statFile)
	afterName := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	return err == nil && len(afterName) > 0 && !bytes.ContainsAny(afterName[0], "TtZX")
}

// Resume lets a paused process go on.
func Resume(p *launch.Process) error { return p.Cmd.Process.Signal(signalResume) }

// WhilePaused stops a process until meanwhile returns.
func WhilePaused(p *launch.Process, meanwhile func() error) error {
	if err := Pause(p); err != nil {
		return err
	}
	return errors.Join(meanwhile(), Resume(p))
}
