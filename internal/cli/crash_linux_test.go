package cli

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// TestCrashIsNoUsageError lets a copy of the test panic with core files allowed.
func TestCrashIsNoUsageError(t *testing.T) {
	if os.Getenv("PANIC_FOR_TEST") != "" {
		abortOnCrash()
		var limit unix.Rlimit
		if unix.Getrlimit(unix.RLIMIT_CORE, &limit) == nil {
			_ = unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{Cur: limit.Max, Max: limit.Max}) // a soft limit may always rise to the hard one
		}
		panic("as planned")
	}
	binary, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(binary, "-test.run=^TestCrashIsNoUsageError$")
	cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), "PANIC_FOR_TEST=1", "GOTRACEBACK=")
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	if status := cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != syscall.SIGABRT || status.CoreDump() {
		t.Errorf("the process ended with %q, want SIGABRT without a core file:\n%.500s", cmd.ProcessState, out)
	}
}
