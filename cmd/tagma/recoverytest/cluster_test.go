//go:build unix

package recoverytest

import (
	"context"
	"errors"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/storage"
)

const patience = 5 * time.Minute

var binary string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "tagma-recovery-")
	if binary = filepath.Join(dir, "tagma"); err == nil {
		err = testenv.Build("..", binary, ".")
	}
	if err == nil {
		testenv.RaiseParallelism()
		m.Run()
	}
	if err = errors.Join(err, os.RemoveAll(dir)); err != nil {
		log.Fatal(err)
	}
}

// cluster is a working directory, in which the cluster "old" is created, and its running nodes.
type cluster struct {
	*testing.T
	root  string
	nodes map[string]func() // by directory: stops the node
	disk  *nodeDisk
}

func newCluster(t *testing.T, nodes int, edit func(*client.Genesis)) *cluster {
	t.Parallel()
	c := &cluster{t, t.TempDir(), map[string]func(){}, &nodeDisk{FS: storage.Disk()}}
	g := &client.Genesis{Format: client.GenesisFormat, Name: "test", Created: time.Now().Format(time.RFC3339), Protocol: client.NewestProtocol(),
		Clients: make([]string, 3), Operators: make([]string, 1), Params: client.NewGenesisParams(pbft.Defaults())}
	for id := range nodes {
		g.Nodes = append(g.Nodes, client.GenesisNode{ID: id, Address: testport.Address(t)})
	}
	edit(g)
	c.check(node.CreateCluster(c.path("old"), g))
	t.Cleanup(func() { c.stop("*/*") })
	c.start("old/node-*")
	return c
}

func (c *cluster) check(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) path(name string) string { return filepath.Join(c.root, name) }

func (c *cluster) glob(pattern string) []string {
	paths, err := filepath.Glob(c.path(pattern))
	c.check(err)
	return paths
}

// start returns once the nodes listen, except those that must join first.
func (c *cluster) start(pattern string) {
	for _, dir := range c.glob(pattern) {
		if n, err := node.Start(node.Options{Dir: dir, FS: c.disk}); !errors.Is(err, node.ErrNewcomer) {
			c.check(err)
			c.nodes[dir] = func() {
				n.Stop()
				if err := n.Wait(); err != nil {
					c.Errorf("%s: %v", dir, err)
				}
			}
			continue
		}
		ctx, cancel := context.WithCancel(context.Background())
		var running sync.WaitGroup
		running.Go(func() {
			if err := node.Run(ctx, node.Options{Dir: dir, FS: c.disk}); err != nil && ctx.Err() == nil {
				c.Errorf("%s: %v", dir, err)
			}
		})
		c.nodes[dir] = func() { cancel(); running.Wait() }
	}
}

func (c *cluster) stop(pattern string) {
	var all sync.WaitGroup
	for _, dir := range c.glob(pattern) {
		if stop := c.nodes[dir]; stop != nil {
			all.Go(stop)
		}
	}
	all.Wait()
}

// exits runs a command line, and requires an exit code and some text in the output, which it returns.
func (c *cluster) exits(code int, text, line string) string {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, binary, strings.Fields(line)...)
	cmd.Dir, cmd.Env = c.root, append(os.Environ(), "TAGMA_DIR=old", "TAGMA_TIMEOUT=4m")
	out, err := cmd.CombinedOutput()
	if c.Logf("$ tagma %s\n%s", line, out); cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), text) {
		c.Fatalf("got %v, want exit code %d and %q", err, code, text)
	}
	return string(out)
}

func (c *cluster) tagma(line string) { c.Helper(); c.exits(0, "", line) }

func (c *cluster) await(what string, done func() bool) {
	c.Helper()
	for end, poll := time.Now().Add(patience), time.Tick(20*time.Millisecond); !done(); <-poll {
		if time.Now().After(end) {
			c.Fatalf("timed out waiting for %s", what)
		}
	}
}

func (c *cluster) client(dir string) *client.Client {
	x, err := client.Open(client.Options{Dir: c.path(dir), Timeout: patience})
	c.check(err)
	c.Cleanup(x.Close)
	return x
}

// follow returns a function that reads the current directory.
func (c *cluster) follow(dir string) func() *directory.Snapshot {
	conn, err := admin.Open(client.Options{Dir: c.path(dir), Timeout: patience})
	c.check(err)
	c.Cleanup(conn.Close)
	return func() *directory.Snapshot {
		s, err := conn.Directory(c.Context())
		c.check(err)
		return s
	}
}

func (c *cluster) signer(dir string) auth.Signer {
	key, err := client.ReadKey(filepath.Join(c.path(dir), client.KeyFile))
	c.check(err)
	return auth.NewSigner(key)
}

var counterKey = []byte("counter")

// increment raises the version of a keyspace's counter.
func (c *cluster) increment(x *client.Client, keyspace string) error {
	_, _, err := x.Keyspace(keyspace).Put(c.Context(), kv.Put{Key: counterKey, Value: []byte(keyspace)})
	return err
}

func (c *cluster) requireCounter(x *client.Client, keyspace string, least, most int64) {
	c.Helper()
	pair, found, err := x.Keyspace(keyspace).Get(c.Context(), counterKey)
	if c.check(err); pair.Version < least || pair.Version > most || found && string(pair.Value) != keyspace {
		c.Fatalf("keyspace %s has %q in version %d, want a version from %d to %d", keyspace, pair.Value, pair.Version, least, most)
	}
}
