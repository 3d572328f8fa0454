package bubble

import (
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/sockets"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// windDown is how long goroutines may outlive whatever has started them.
const windDown = time.Minute

// Run calls test in a new bubble, with an empty network. It panics if a goroutine remains a minute after the
// test's cleanup. No other test may run meanwhile, so neither t nor a test above it may be parallel.
func Run(t *testing.T, test func(*testing.T, *Network)) {
	emptyPools()
	defer emptyPools()
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		t.Cleanup(sockets.Mount(addresses, n))
		t.Cleanup(func() { time.Sleep(windDown) })
		test(t, n)
	})
}

// emptyPools keeps the channels and timers in a sync.Pool from crossing the border of a bubble.
// A pool keeps an item through one collection.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}

// Create is [testcluster.Create] for nodes that each have a new host of the network. It returns those by node ID.
func Create(t *testing.T, n *Network, g *client.Genesis) (*testcluster.Cluster, []*Host) {
	t.Helper()
	var hosts []*Host
	for id := range g.Nodes {
		hosts = append(hosts, n.NewHost())
		g.Nodes[id].Address = hosts[id].Address()
	}
	c := testcluster.CreateAtAddresses(t, g)
	for id, h := range hosts {
		h.Own(c.Key(fmt.Sprint("node-", id)))
	}
	return c, hosts
}

// Advance lets virtual time pass, and then waits until all other goroutines are blocked. It panics outside a bubble.
func Advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}
