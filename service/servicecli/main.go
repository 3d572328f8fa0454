package servicecli

import (
	"github.com/tagma-db/tagma/internal/cli"
	"github.com/tagma-db/tagma/machine"
)

// Main runs the command line in os.Args for a cluster whose state machine is m, and exits.
// It does not return. The exit code is 0 for success, 1 if the command has failed and changed
// nothing, 2 for a usage error, 3 if the outcome is unknown, and 4 if a check has found a problem.
//
// Main owns the process: it handles SIGINT and SIGTERM, makes a panic end in SIGABRT so that
// a supervisor restarts the node, and in the command start sets the Go runtime's memory limit.
func Main(m machine.Machine) {
	if m == nil {
		panic("servicecli: the machine is nil")
	}
	cli.Main(m)
}
