package clients

import (
	"context"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/client/v3/namespace"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// startRestarting runs a cluster of which one replica at a time is killed every five seconds
// until the test ends, and started again. It returns the address of a gateway, and the count.
func startRestarting(t testing.TB) (address string, killed *atomic.Int64) {
	dir := filepath.Join(t.TempDir(), "demo")
	demo := testcluster.NewCLI(t, binary).Demo(dir) // whose own gateway ends with the last of the nodes that it has started
	address, _ = startGateway(t, dir)
	ctx, stop := context.WithCancel(context.Background())
	killed, over := new(atomic.Int64), make(chan struct{})
	go func() {
		defer close(over)
		killInTurn(ctx, t, demo, killed)
	}()
	t.Cleanup(func() {
		stop()
		<-over
	})
	return address, killed
}

// killInTurn kills a replica every five seconds, another each time, starts it again, and
// counts.
func killInTurn(ctx context.Context, t testing.TB, demo *testcluster.Demo, killed *atomic.Int64) {
	turn := time.NewTicker(5 * time.Second)
	defer turn.Stop()
	for id := 0; ; id = (id + 1) % 4 {
		select {
		case <-ctx.Done():
			return
		case <-turn.C:
		}
		if err := demo.Restart(id); err != nil {
			t.Errorf("node %d: %v", id, err)
			return
		}
		killed.Add(1)
		turn.Reset(5 * time.Second) // on a slow machine the next kill could otherwise leave two nodes down
	}
}

// startGateway runs a gateway by itself and returns its address and process.
func startGateway(t testing.TB, dir string, flags ...string) (address string, pid int) {
	address, pid, _ = hearGateway(t, dir, flags...)
	return address, pid
}

// hearGateway is startGateway, and returns what the gateway says later.
func hearGateway(t testing.TB, dir string, flags ...string) (address string, pid int, said *testcluster.Stream) {
	address, p := testcluster.NewCLI(t, binary).Gateway(append([]string{"--dir", dir}, flags...)...)
	return address, p.Pid(), p.Stderr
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
