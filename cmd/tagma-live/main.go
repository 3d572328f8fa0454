// Command tagma-live tries real clusters: it runs the binary tagma, node by node,
// puts a proxy on every link between them, kills, stops and attacks them under
// load, and checks every answer that clients got.
//
// It is not the simulator: nothing here repeats exactly. What it finds that the
// simulator could have found belongs there as a test.
//
// The one rule: a client's word counts. What was acknowledged must be there, once;
// every history must be linearizable; what a process says of itself only tells
// when a fault hit it. Exit codes are those of tagma: 4 is a violation, and the
// cluster's folder is kept.
//
// It needs Linux: /proc, signals that stop a process, addresses 127.x.y.z. The
// commands under hosts give each node a network namespace, and need root.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/tagma-db/tagma/internal/lab/live"
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

func main() {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // under nohup, a campaign outlives its terminal
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, cancel := signal.NotifyContext(context.Background(), signals...)
	context.AfterFunc(ctx, cancel)
	err := live.Command().ExecuteContext(ctx)
	if err == nil {
		return
	}
	bad := testbed.IsViolation(err)
	if ctx.Err() != nil && !bad { // whatever failed then is only a consequence
		err = errors.New("interrupted")
	}
	if fmt.Fprintln(os.Stderr, "tagma-live:", err); bad {
		os.Exit(4)
	}
	os.Exit(1)
}
