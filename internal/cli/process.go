package cli

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// Main runs the process's command line and exits.
func Main() {
	abortOnCrash()
	// A first signal ends the command in an orderly way, a second at once.
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, cancel)
	a := &app{in: os.Stdin, out: os.Stdout, err: os.Stderr}
	os.Exit(a.run(ctx, os.Args[1:]))
}
