package testcluster

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/pbft"
)

const size = 4

// Cluster is a running cluster and a client of it.
type Cluster struct {
	Client  *client.Client
	Options client.Options // for further clients

	dir     string
	ports   reservations
	machine machine.Machine
	nodes   [size]*node.Node // nil while stopped
}

// New starts a cluster of m, or of the key-value store if m is nil.
func New(m machine.Machine) *Cluster {
	dir, err := os.MkdirTemp("", "tagma-cluster-")
	check(err)
	key, public := newKey()
	g := &client.Genesis{Format: client.GenesisFormat, Name: "test", Created: time.Now().Format(time.RFC3339),
		Protocol: client.NewestProtocol(), Clients: []string{public}, Params: client.NewGenesisParams(pbft.Defaults())}
	c := &Cluster{Options: client.Options{Genesis: g, Key: key, Timeout: time.Minute}, dir: dir, machine: m}
	var keys [size]ed25519.PrivateKey
	for id := range size {
		keys[id], public = newKey()
		g.Nodes = append(g.Nodes, client.GenesisNode{ID: id, Key: public, Address: testport.Address(&c.ports)})
	}
	for id := range size {
		check(node.Create(c.nodeDir(id), g, id, keys[id]))
		c.Start(id)
	}
	c.Client, err = client.Open(c.Options)
	check(err)
	return c
}

// Start starts a stopped node.
func (c *Cluster) Start(id int) {
	n, err := node.Start(node.Options{Dir: c.nodeDir(id), Machine: c.machine})
	check(err)
	c.nodes[id] = n
}

// Stop stops a node if it is running.
func (c *Cluster) Stop(id int) {
	if n := c.nodes[id]; n != nil {
		c.nodes[id] = nil
		n.Stop()
		check(n.Wait())
	}
}

// AwaitLinks waits until the client is connected to exactly want nodes.
func (c *Cluster) AwaitLinks(want int) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for links := -1; links != want; {
		check(ctx.Err())
		round, cancel := context.WithTimeout(ctx, time.Second)
		links = 0
		for _, p := range c.Client.Probe(round) {
			if p.Connected {
				links++
			}
		}
		cancel()
	}
}

// Close stops the client and the nodes and deletes their data.
func (c *Cluster) Close() {
	c.Client.Close()
	for id := range size {
		c.Stop(id)
	}
	for _, release := range c.ports {
		release()
	}
	check(os.RemoveAll(c.dir))
}

func (c *Cluster) nodeDir(id int) string { return filepath.Join(c.dir, fmt.Sprint("node-", id)) }

// reservations holds the functions that release the cluster's ports.
type reservations []func()

// Helper implements testport.Owner.
func (*reservations) Helper() {}

// Cleanup implements testport.Owner.
func (r *reservations) Cleanup(release func()) { *r = append(*r, release) }

// Fatalf implements testport.Owner.
func (*reservations) Fatalf(format string, args ...any) { check(fmt.Errorf(format, args...)) }

func newKey() (ed25519.PrivateKey, string) {
	public, key, err := ed25519.GenerateKey(nil)
	check(err)
	return key, hex.EncodeToString(public)
}

func check(err error) {
	if err != nil {
		panic(fmt.Errorf("testcluster: %w", err))
	}
}
