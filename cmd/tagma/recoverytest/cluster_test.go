//go:build unix

package recoverytest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/service/servicecli"
)

const patience = 5 * time.Minute

// programVariable makes the test binary the program of one of the customMachines.
const programVariable = "RECOVERYTEST_PROGRAM"

func TestMain(m *testing.M) {
	if build := customMachines[os.Getenv(programVariable)]; build != nil {
		servicecli.Main(build(false))
	}
	if fault := os.Getenv(faultVariable); fault != "" {
		migrateWithFault(fault)
	}
	testcluster.Main(m)
}

// cluster is a working directory, in which the cluster "old" is created, and its running nodes.
type cluster struct {
	login [16]byte // the secret from logIn
	*testing.T
	nodes *testcluster.Cluster
	cli   testcluster.CLI
	disk  *nodeDisk

	machine machine.Machine // of the nodes that start; nil is the key-value store
}

var environment = []string{"TAGMA_DIR=old", "TAGMA_TIMEOUT=4m"}

func newCluster(t *testing.T, nodes int, edit func(*client.Genesis)) *cluster {
	t.Parallel()
	c := createCluster(t, nodes, edit)
	c.start("old/node-*")
	return c
}

// createCluster starts no node.
func createCluster(t *testing.T, nodes int, edit func(*client.Genesis)) *cluster {
	g := testcluster.Genesis(nodes)
	g.Clients = make([]string, 3)
	edit(g)
	c := &cluster{T: t, nodes: testcluster.Create(t, g), disk: &nodeDisk{FS: storage.Disk()}}
	c.check(os.Rename(c.nodes.Dir, c.path("old")))
	c.nodes.Dir = c.path("old")
	c.cli = c.program(testcluster.Tagma(t))
	return c
}

func (c *cluster) program(binary string) testcluster.CLI {
	return testcluster.NewCLI(c.T, binary, environment...).Env("XDG_CACHE_HOME=" + c.path("cache")).In(c.path(""))
}

func (c *cluster) check(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) path(name string) string { return filepath.Join(filepath.Dir(c.nodes.Dir), name) }

func (c *cluster) glob(pattern string) []string {
	paths, err := filepath.Glob(c.path(pattern))
	c.check(err)
	return paths
}

func (c *cluster) start(pattern string) {
	for _, dir := range c.glob(pattern) {
		c.nodes.StartDir(dir, node.Options{FS: c.disk, Machine: c.machine})
	}
}

func (c *cluster) stop(pattern string) { c.nodes.StopDirs(c.glob(pattern)...) }

// exits runs a command line, and requires an exit code and some text in the output, which it returns.
func (c *cluster) exits(code int, text, line string) string {
	c.Helper()
	return c.cli.Expect(code, text, strings.Fields(line)...)
}

func (c *cluster) tagma(line string) { c.Helper(); c.exits(0, "", line) }

func (c *cluster) client(dir string) *client.Client {
	return testcluster.Connect(c, client.Options{Dir: c.path(dir), Timeout: patience})
}

// follow returns a function that reads the current directory.
func (c *cluster) follow(dir string) func() *directory.Snapshot {
	conn := testcluster.Admin(c, client.Options{Dir: c.path(dir), Timeout: patience})
	return func() *directory.Snapshot {
		s, err := conn.Directory(c.Context())
		c.check(err)
		return s
	}
}

func (c *cluster) signer(name string) auth.Signer {
	return auth.NewSigner(c.nodes.Key(name))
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
