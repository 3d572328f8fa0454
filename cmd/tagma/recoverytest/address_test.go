//go:build unix

package recoverytest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/node"
)

// newAddresses returns one for each node, and the arguments of `node set` for them.
func (c *cluster) newAddresses() (addresses map[int]string, args string) {
	addresses = map[int]string{}
	for id := range c.nodes.Genesis.Nodes {
		addresses[id] = testport.Address(c.T)
		args += fmt.Sprintf(" %d --address %s", id, addresses[id])
	}
	return addresses, args
}

func TestAllAddressesChangeAtOnce(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 6, func(g *client.Genesis) { twoGroups(g); g.Operators, g.Threshold = make([]string, 2), 2 })
	set := func(name, args string) {
		c.tagma("node set" + args + " --propose " + name)
		c.tagma("proposal sign --offline --dir old/operator " + name)
		c.tagma("proposal sign --offline --dir old/operator-1 " + name)
		c.exits(0, "complete", "proposal submit "+name)
	}
	x, writes := c.client("old"), int64(0)
	write := func(x *client.Client) {
		c.check(errors.Join(c.increment(x, inFirst), c.increment(x, inSecond)))
		writes++
		c.requireCounter(x, inSecond, writes, writes)
	}
	write(x)

	// The command comes first, and no node can listen at its new address yet.
	planned, args := c.newAddresses()
	var occupied []net.Listener
	for _, address := range planned {
		l, err := net.Listen("tcp", address)
		c.check(err)
		occupied = append(occupied, l)
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				_ = conn.Close() // it only stands for a host without a node
			}
		}()
	}
	set("planned.txt", args)
	write(x)
	for _, l := range occupied {
		c.check(l.Close())
	}
	write(testcluster.Connect(c, client.Options{Dir: c.path("old")})) // it knows only the new addresses
	c.stop("old/node-*")
	c.start("old/node-*")
	write(x)
	testcluster.AwaitLinks(c, x, 4) // it has left the old addresses, and needs no coordinator
	c.stop("old/node-*")

	// The nodes move first, and nobody is left at the registered addresses.
	moved, args := c.newAddresses()
	for id := range moved {
		c.nodes.Start(id, node.Options{Addresses: moved})
	}
	set("moved.txt", args)
	write(x) // it finds them in its directory
	c.tagma("get counter --dir old/client-1 --via 5=" + moved[5])
	c.stop("old/node-*")
	c.start("old/node-*")
	write(c.client("old/client-1"))
	for _, n := range c.follow("old")().Nodes {
		if n.Address != moved[n.ID] || n.Key.String() != c.nodes.Genesis.Nodes[n.ID].Key {
			t.Errorf("node %d has the address %s and the key %s", n.ID, n.Address, n.Key)
		}
	}
}

func TestNodeLearnsItsAddressAfterAnAbsence(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 4, func(*client.Genesis) {})
	x, address := c.client("old"), testport.Address(t)
	c.check(c.increment(x, "shop"))
	file, err := os.Create(c.path("nodes.log"))
	c.check(err)
	log := slog.New(slog.NewTextHandler(file, nil))
	awaitLog := func(line string) {
		testcluster.Until(c, "the log lacks "+line, func() bool {
			text, err := os.ReadFile(file.Name())
			return err == nil && strings.Contains(string(text), line)
		})
	}
	c.stop("old/node-[03]")
	c.nodes.Start(0, node.Options{Log: log})
	c.exits(2, "node 0 is at", "node set 3 --address "+c.nodes.Genesis.Nodes[0].Address)
	c.exits(2, "one for each --address", "node set 2 3 --address "+address)
	c.exits(0, "complete", "node set 3 --address "+address)

	old, err := net.Listen("tcp", c.nodes.Genesis.Nodes[3].Address) // the new host does not have that address
	c.check(err)
	ctx, cancel := context.WithCancel(c.Context())
	stopped := make(chan error)
	go func() { stopped <- node.Run(ctx, node.Options{Dir: c.path("old/node-3"), Log: log}) }()
	defer func() { cancel(); c.check(errors.Join(<-stopped, old.Close(), file.Close())) }()
	testcluster.AwaitLinks(c, x, 4)
	awaitLog(`"peer connected" peer=3 address=` + address) // node 0 has called it there
	c.stop("old/node-0")
	c.check(c.increment(x, "shop"))

	c.tagma("node set 3 --force --address " + strings.Replace(address, "127.0.0.1", "localhost", 1))
	awaitLog("already listening")
}
