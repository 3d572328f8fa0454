package testcluster

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
)

// Genesis describes a cluster of the newest protocol version, with one group, one client
// and one operator. A test may edit it before Create adds the keys and addresses.
func Genesis(nodes int) *client.Genesis {
	g := &client.Genesis{Format: client.GenesisFormat, Name: "test", Created: time.Now().UTC().Format(time.RFC3339), Protocol: client.NewestProtocol(),
		Clients: make([]string, 1), Operators: make([]string, 1), Params: client.DefaultGenesisParams()}
	for id := range nodes {
		g.Nodes = append(g.Nodes, client.GenesisNode{ID: id})
	}
	return g
}

// PreviousGenesis is Genesis at the previous protocol version, which a cluster runs until [Cluster.Upgrade].
func PreviousGenesis(nodes int) *client.Genesis {
	g := Genesis(nodes)
	g.Protocol = protocol.OldestServed
	return g
}

// Cluster runs nodes in this process. The test fails if one of them stops with an error.
type Cluster struct {
	Dir     string // laid out as by `tagma init`
	Genesis *client.Genesis
	Options client.Options // of a client that knows only the genesis

	t       T
	running map[string]func() error // by data directory: stops the node and waits for it

	submitting sync.Mutex // a proposal names the command before it, so parallel subtests must take turns
}

// Create gives g new keys and reserved addresses, and creates its directories. No node runs yet.
func Create(t T, g *client.Genesis) *Cluster {
	t.Helper()
	for id := range g.Nodes {
		g.Nodes[id].Address = testport.Address(t)
	}
	return CreateAtAddresses(t, g)
}

// CreateAtAddresses is Create for a genesis that has its addresses already.
func CreateAtAddresses(t T, g *client.Genesis) *Cluster {
	t.Helper()
	c := &Cluster{Dir: filepath.Join(t.TempDir(), "cluster"), Genesis: g, t: t, running: map[string]func() error{}}
	check(t, node.CreateCluster(c.Dir, g))
	c.Options = client.Options{Genesis: g, Key: c.Key("client"), Timeout: time.Minute}
	t.Cleanup(c.StopAll)
	return c
}

// Start is Create, and then starts every node with the options o.
func Start(t T, g *client.Genesis, o node.Options) *Cluster {
	t.Helper()
	c := Create(t, g)
	for id := range g.Nodes {
		c.Start(id, o)
	}
	return c
}

// NodeDir returns a node's data directory.
func (c *Cluster) NodeDir(id int) string { return launch.NodeDir(c.Dir, id) }

// Key returns the key in a subdirectory of Dir, such as "node-0" or "operator".
func (c *Cluster) Key(name string) ed25519.PrivateKey {
	c.t.Helper()
	key, err := client.ReadKey(filepath.Join(c.Dir, name, client.KeyFile))
	check(c.t, err)
	return key
}

// Start is StartDir for one of the cluster's own nodes.
func (c *Cluster) Start(id int, o node.Options) {
	c.t.Helper()
	c.StartDir(c.NodeDir(id), o)
}

// StartDir starts the node in any data directory, such as a restored one. It returns once the
// node listens, except that a new member first joins in the background.
func (c *Cluster) StartDir(dir string, o node.Options) {
	c.t.Helper()
	o.Dir = dir
	if n, err := node.Start(o); !errors.Is(err, node.ErrNewcomer) {
		check(c.t, err)
		c.running[dir] = func() error { n.Stop(); return n.Wait() }
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	var joined sync.WaitGroup
	joined.Go(func() {
		if err := node.Run(ctx, o); err != nil && ctx.Err() == nil {
			c.t.Errorf("%s: %v", dir, err)
		}
	})
	c.running[dir] = func() error { cancel(); joined.Wait(); return nil }
}

// Stop is StopDirs for the cluster's own nodes.
func (c *Cluster) Stop(ids ...int) {
	var dirs []string
	for _, id := range ids {
		dirs = append(dirs, c.NodeDir(id))
	}
	c.StopDirs(dirs...)
}

// StopAll stops every running node.
func (c *Cluster) StopAll() { c.StopDirs(slices.Collect(maps.Keys(c.running))...) }

// StopDirs stops the nodes that run in these data directories, all at once, and waits for them.
func (c *Cluster) StopDirs(dirs ...string) {
	var stopping sync.WaitGroup
	for _, dir := range dirs {
		if stop := c.running[dir]; stop != nil {
			delete(c.running, dir)
			stopping.Go(func() {
				if err := stop(); err != nil {
					c.t.Errorf("%s: %v", dir, err)
				}
			})
		}
	}
	stopping.Wait()
}

// Standalone is a Cluster and a client of it, for code that has no testing.T. Every
// failure is a panic.
type Standalone struct {
	*Cluster
	Client *client.Client

	scope scope
}

// New starts four nodes of m, or of the key-value store if m is nil.
func New(m machine.Machine) *Standalone {
	s := &Standalone{}
	s.Cluster = Start(&s.scope, Genesis(4), node.Options{Machine: m})
	s.Client = Connect(&s.scope, s.Options)
	return s
}

// Close stops the client and the nodes, and deletes their data.
func (s *Standalone) Close() {
	for _, cleanup := range slices.Backward(s.scope) {
		cleanup()
	}
}

// scope implements T. It holds the cleanup functions, in the order of their registration.
type scope []func()

func (*scope) Helper()                             {}
func (s *scope) Cleanup(f func())                  { *s = append(*s, f) }
func (s *scope) Errorf(format string, args ...any) { s.Fatalf(format, args...) }
func (*scope) Fatalf(format string, args ...any) {
	panic("testcluster: " + fmt.Sprintf(format, args...))
}

func (s *scope) TempDir() string {
	dir, err := os.MkdirTemp("", "tagma-cluster-")
	check(s, err)
	s.Cleanup(func() { check(s, os.RemoveAll(dir)) })
	return dir
}
