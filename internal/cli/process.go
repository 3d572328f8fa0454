package cli

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/machine"
)

// Main runs the process's command line and exits. With a nil m it is tagma, and otherwise the program of that machine.
func Main(m machine.Machine) {
	abortOnCrash()
	// A first signal ends the command in an orderly way, a second at once.
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, cancel)
	a := &app{in: os.Stdin, out: os.Stdout, err: os.Stderr}
	if m != nil {
		a.machine, a.invoked = m, os.Args[0]
	}
	os.Exit(a.run(ctx, os.Args[1:]))
}

// Commands returns the commands of tagma, for their help.
func Commands() *cobra.Command { return new(app).root() }
