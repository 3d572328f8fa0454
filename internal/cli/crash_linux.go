package cli

import (
	"os"
	"runtime/debug"

	"golang.org/x/sys/unix"
)

// abortOnCrash makes a panic or a fatal runtime error end the process with SIGABRT. Go would
// exit with 2, which supervisors take for a usage error and do not restart.
//
// A core file would hold the private key, so the process is made undumpable. Unlike a
// resource limit, that also holds where cores are piped to a handler. GOTRACEBACK=crash opts out.
func abortOnCrash() {
	if os.Getenv("GOTRACEBACK") != "crash" {
		_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) // fails only for invalid arguments
	}
	debug.SetTraceback("crash")
}
