package clients

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/client/v3/namespace"
)

// startRestarting runs a cluster of which one replica at a time is killed every five seconds
// until the test ends, and started again. It returns the address of a gateway, and the count.
func startRestarting(t testing.TB) (address string, killed *atomic.Int64) {
	dir := filepath.Join(t.TempDir(), "demo")
	startTagmaIn(t, dir) // whose own gateway ends with the last of the nodes that it has started
	address, _ = startGateway(t, dir)
	ctx, stop := context.WithCancel(context.Background())
	killed, over := new(atomic.Int64), make(chan struct{})
	go func() {
		defer close(over)
		killInTurn(ctx, t, dir, killed)
	}()
	t.Cleanup(func() {
		stop()
		<-over
	})
	return address, killed
}

// killInTurn kills a replica every five seconds, another each time, starts it again, and
// counts. It ends those that it has started.
func killInTurn(ctx context.Context, t testing.TB, dir string, killed *atomic.Int64) {
	type restarted struct {
		cmd  *exec.Cmd
		told strings.Builder
		over chan error
	}
	var nodes [4]*restarted
	defer func() {
		for id, n := range nodes {
			if n == nil {
				continue
			}
			n.cmd.Process.Signal(syscall.SIGTERM)
			if err := <-n.over; t.Failed() {
				t.Logf("node %d ended: %v\n%s", id, err, n.told.String())
			}
		}
	}()
	turn := time.NewTicker(5 * time.Second)
	defer turn.Stop()
	for id := 0; ; id = (id + 1) % len(nodes) {
		select {
		case <-ctx.Done():
			return
		case <-turn.C:
		}
		pid := nodePID(t, dir, id)
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			t.Errorf("node %d: %v", id, err)
			return
		}
		for syscall.Kill(pid, 0) == nil { // until its folder is free
			runtime.Gosched()
		}
		n := &restarted{cmd: exec.Command(binary, "start", filepath.Join(dir, fmt.Sprintf("node-%d", id))), over: make(chan error, 1)}
		n.cmd.Stderr = &n.told
		if err := n.cmd.Start(); err != nil {
			t.Error(err)
			return
		}
		go func() { n.over <- n.cmd.Wait() }() // whoever is killed again must be gone then
		nodes[id] = n
		killed.Add(1)
		// On a slow machine the next kill could otherwise leave two nodes down.
		for poll := time.Tick(20 * time.Millisecond); ctx.Err() == nil && len(n.over) == 0; <-poll {
			if text, _ := os.ReadFile(filepath.Join(dir, fmt.Sprint("node-", id), "pid")); string(text) == fmt.Sprintln(n.cmd.Process.Pid) {
				break
			}
		}
		turn.Reset(5 * time.Second)
	}
}

// startGateway runs a gateway by itself and returns its address and process.
func startGateway(t testing.TB, dir string, flags ...string) (address string, pid int) {
	address, pid, _ = hearGateway(t, dir, flags...)
	return address, pid
}

// hearGateway is startGateway, and returns what the gateway says later.
func hearGateway(t testing.TB, dir string, flags ...string) (address string, pid int, said *bufio.Reader) {
	cmd := exec.Command(binary, append([]string{"gateway", "--dir", dir, "--listen", "127.0.0.1:0"}, flags...)...)
	told, err := cmd.StderrPipe()
	check(t, err)
	check(t, cmd.Start())
	t.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGINT)
		cmd.Wait()
	})
	said = bufio.NewReader(told)
	line, err := said.ReadString('\n')
	check(t, err)
	_, address, _ = strings.Cut(line, " at ")
	address, _, _ = strings.Cut(address, ";")
	return address, cmd.Process.Pid, said
}

// TestRecipesThroughRestarts is TestRecipes without a liar, while one replica at a time is
// killed and started again every five seconds: no error reaches a client.
func TestRecipesThroughRestarts(t *testing.T) {
	address, killed := startRestarting(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	rounds := 0
	for ; killed.Load() < int64(amount("KILLS", 4)) && !t.Failed(); rounds++ {
		for name, recipe := range recipes {
			t.Run(name, func(t *testing.T) {
				c, own := open(t, address), fmt.Sprintf("round %d/", rounds)
				c.KV, c.Watcher, c.Lease = namespace.NewKV(c.KV, own), namespace.NewWatcher(c.Watcher, own), namespace.NewLease(c.Lease, own)
				recipe(ctx, t, c)
			})
		}
	}
	t.Logf("%d rounds, %d kills", rounds, killed.Load())
}
