//go:build unix

package recoverytest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

func (c *cluster) genesis(dir string) *client.Genesis {
	g, err := client.ReadGenesis(c.path(dir + "/" + client.GenesisFile))
	c.check(err)
	return g
}

// requireStays waits until a client has found another cluster and says why it does not follow.
func (c *cluster) requireStays(x *client.Client, reason string) {
	c.Helper()
	own := x.Genesis().ID()
	testcluster.Await(c, func() error {
		ctx, cancel := context.WithTimeout(c.Context(), 100*time.Millisecond)
		defer cancel()
		_, _, err := x.Get(ctx, counterKey)
		if x.Genesis().ID() != own {
			c.Fatalf("the client has followed, although %s", reason)
		}
		if err == nil || !strings.Contains(err.Error(), reason) {
			return fmt.Errorf("got %v, want %q", err, reason)
		}
		return nil
	})
}

// watch reports nil for each change of the counter, and then the error that ends the watch.
func (c *cluster) watch(x *client.Client, keyspace string) <-chan error {
	watched, changes := make(chan error, 16), x.Keyspace(keyspace).Watch(c.Context(), kv.Interval{Key: counterKey}, client.WatchOptions{})
	go func() {
		for _, err := range changes {
			watched <- err
		}
	}()
	return watched
}

func TestApplicationsFollowARestore(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 6, twoGroups)
	x := c.client("old")
	readOnly := testcluster.Connect(c, client.Options{Genesis: c.nodes.Genesis, Key: c.nodes.Key("client"), TrustAge: time.Hour})
	gateway, _ := c.cli.Gateway("--dir", "old/client-2", "--keyspace", inSecond)
	put := func() error {
		request, err := http.NewRequestWithContext(c.Context(), http.MethodPut, "http://"+gateway+"/v1/keys/greeting", strings.NewReader("hello"))
		c.check(err)
		response, err := http.DefaultClient.Do(request)
		if c.check(err); response.StatusCode != http.StatusOK {
			err = errors.New(response.Status)
		}
		return errors.Join(err, response.Body.Close())
	}
	c.check(errors.Join(put(), c.increment(x, inSecond), c.increment(readOnly, inFirst)))
	c.tagma("get counter --keyspace " + inSecond + " --verified --receipt receipt.json")
	c.tagma("backup monday")
	watched := c.watch(x, inSecond)
	c.check(errors.Join(c.increment(x, inSecond), <-watched))
	c.tagma("client revoke client-1")
	c.stop("old/node-*")

	c.exits(0, "the 2 kept client keys", "restore monday --spare-keys --dir new --operator old/operator")
	c.start("new/node-*")
	if err := <-watched; !errors.Is(err, client.ErrRolledBack) {
		t.Errorf("a watch that has seen a lost write got %v", err)
	}
	c.check(c.increment(x, inSecond))
	c.requireCounter(readOnly, inSecond, 2, 2)
	testcluster.Await(c, put)
	c.tagma("status --dir old/operator")
	if got, want := c.genesis("old/client").ID(), c.genesis("new/client").ID(); got != want || x.Genesis().ID() != want || c.genesis("old/operator").ID() != want {
		t.Errorf("the client's directory is of cluster %s, want %s", got, want)
	}
	c.tagma("receipt verify receipt.json --genesis " + files.PredecessorDir("old/client", c.nodes.Genesis.ID()) + "/genesis.json")
	c.tagma("get counter --keyspace " + inSecond + " --verified --receipt later.json")
	c.tagma("receipt verify later.json --dir new")

	if s := c.follow("new")(); s.Policy.Client(c.signer("client-1").Public()) != nil {
		t.Error("a key that was revoked after the backup is back")
	}
	c.exits(0, "was revoked too", "client revoke client-2 --dir new")
	if s := c.follow("new")(); len(s.Policy.Clients) != 2 || s.Policy.Client(c.signer("client-2").Public()) != nil {
		t.Errorf("a revoked name has kept a key: %v", s.Policy.Clients)
	}
}

func TestWatchesSurviveACompleteRecovery(t *testing.T) {
	c := newCluster(t, 4, func(*client.Genesis) {})
	x := c.client("old")
	c.logIn(x)
	watched := c.watch(x, "shop")
	c.check(errors.Join(c.increment(x, "shop"), <-watched))
	c.stop("old/node-*")
	c.tagma("recover quorum --from old/node-1 --from old/node-3 --spare-keys --dir new --yes")
	c.start("new/node-*")
	c.check(errors.Join(c.increment(c.client("new"), "shop"), <-watched))
	c.requireCounter(x, "shop", 2, 2)
	c.requireLogin(x, nil)
}

func TestTooFewOperatorsCannotRedirect(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 1, func(g *client.Genesis) { g.Operators = make([]string, 3) })
	c.check(c.increment(c.client("old"), "shop"))
	c.tagma("backup monday")
	c.tagma("operator remove operator --operator old/operator-1")
	c.tagma("operator threshold 2 --operator old/operator-1")
	x := c.client("old/client-1") // it only connects, and is never refused
	testcluster.Until(c, "the client has not recorded the operators", func() bool { return files.Exists(c.path("old/client-1"), "operators") })
	x.Close()
	c.stop("old/node-*")

	for dir, reason := range map[string]string{"operator": "knows, and has 0", "operator-1": "knows, and has 1"} {
		c.tagma("restore monday --dir by-" + dir + " --accept-operators --operator old/" + dir)
		c.start("by-" + dir + "/node-*")
		c.requireStays(c.client("old/client-1"), reason)
		c.stop("by-" + dir + "/node-*")
	}
	c.exits(0, "threshold returns from 2 to 1", "restore monday --spare-keys --dir new --propose restore.txt --operator old/operator-1")
	c.tagma("proposal sign restore.txt --dir old/operator-1")
	c.tagma("proposal sign restore.txt --dir old/operator-2")
	c.exits(1, "not the proposal of a rehearsal", "restore monday --dir new --proposal restore.txt --rehearsal")
	c.tagma("restore monday --dir new --proposal restore.txt")
	c.start("new/node-*")
	c.tagma("operator threshold 2 --dir old/operator-1") // the new cluster has the backup's
	recorded := func() string {
		text, err := os.ReadFile(c.path("old/client-1/operators"))
		c.check(err)
		return string(text)
	}
	before := recorded()
	c.requireCounter(c.client("old/client-1"), "shop", 1, 1)
	testcluster.Until(c, "the client has not recorded the new cluster's operators", func() bool { return recorded() != before })
}

func TestTrialRestoreCapturesNoClient(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 4, func(*client.Genesis) {})
	c.check(c.increment(c.client("old"), client.DefaultKeyspace))
	c.tagma("backup monday")
	elsewhere, first := testport.Address(t), c.nodes.Genesis.Nodes[0].Address
	c.exits(0, "repeat the command with --rehearsal", "restore monday --dir trial --operator old/operator --node "+elsewhere)
	c.start("trial/node-*")
	copied := func(name string) string {
		c.check(errors.Join(os.CopyFS(c.path(name), os.DirFS(c.path("old/client"))), os.Chmod(c.path(name+"/key.pem"), 0o600)))
		return c.path(name)
	}
	// Its only coordinator is the trial's node, and the own cluster is running.
	c.requireStays(testcluster.Connect(c, client.Options{Dir: copied("misled"), Addresses: map[int]string{0: elsewhere}, Coordinators: []int{0}}), "still running")

	c.stop("*/node-*")
	c.nodes.StartDir(c.path("trial/node-0"), node.Options{Listen: first}) // as if a faulty node forwarded its port
	c.requireStays(c.client("old"), "too few of the known addresses")
	c.stop("trial/node-*")

	c.exits(0, "no client of the old cluster follows", "restore monday --dir rehearsal --operator old/operator --rehearsal")
	c.start("rehearsal/node-*")
	c.requireStays(c.client("old"), "without this key")
	c.requireStays(testcluster.Connect(c, client.Options{Genesis: c.nodes.Genesis, Key: c.nodes.Key("operator"), Keyspace: string(pbft.ClusterKeyspace)}), "it is a rehearsal")
	c.stop("rehearsal/node-*")

	c.start("trial/node-*")
	running := testcluster.Connect(c, client.Options{Dir: copied("given")})
	c.exits(0, "counter", "get counter --dir given --via 0="+elsewhere)
	c.requireCounter(running, client.DefaultKeyspace, 1, 1) // it finds the genesis that the command has recorded
}

func TestClientsFollowSeveralRestoresAndNeverReturn(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 1, func(*client.Genesis) {})
	x, from := c.client("old"), "old"
	for i, to := range []string{"second", "third", "fourth"} {
		c.check(c.increment(x, client.DefaultKeyspace))
		c.tagma("backup " + from + ".backup --dir " + from)
		c.stop(from + "/node-*")
		c.tagma("restore " + from + ".backup --spare-keys --dir " + to + " --operator " + from + "/operator")
		c.start(to + "/node-*")
		c.requireCounter(x, client.DefaultKeyspace, int64(i+1), int64(i+1))
		from = to
	}
	c.requireCounter(c.client("old/client-1"), client.DefaultKeyspace, 3, 3) // it has missed all three
	if got := len(c.genesis("fourth/client").Clients); got != 4*3 {
		t.Errorf("three clients have %d keys after three restores", got)
	}
	c.stop("fourth/node-*")
	c.start("third/node-*")
	c.requireStays(c.client("old/client-1"), "unexpected peer key")
}

func TestRightsWithdrawnAfterABackupStayWithdrawn(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 1, func(*client.Genesis) {})
	c.tagma("keygen client billing --name billing")
	c.tagma("client add billing/public.txt")
	c.tagma("put greeting hello")
	c.tagma("backup monday")
	c.tagma("client add billing/public.txt --read-only")
	c.tagma("restore monday --spare-keys --dir new --operator old/operator")
	key, err := files.ReadKey(c.path("billing/" + files.KeyFile))
	c.check(err)
	f, err := files.Founding(c.genesis("new/operator"))
	c.check(err)
	if x := f.Policy.Client(auth.NewSigner(key).Public()); x == nil || slices.Contains(x.Rights.Names(), "write") {
		t.Errorf("the client is restored as %+v", x)
	}
}
