package admin_test

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
)

// hiddenName matches the names of the other tenant.
var hiddenName = regexp.MustCompile(`hidden-(client|revoked|data|prefix|quota|permanent|deleted|restored)`)

// sharedCluster has a tenant that is confined to the keyspace "own", beside another.
type sharedCluster struct {
	*testcluster.Cluster
	t        *testing.T
	operator *admin.Conn
	tenant   directory.Client
	key      ed25519.PrivateKey // the tenant's
}

func seededKey(seed byte) (ed25519.PrivateKey, auth.PublicKey) {
	key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, ed25519.SeedSize))
	return key, auth.NewSigner(key).Public()
}

func startSharedCluster(t *testing.T) *sharedCluster {
	c := &sharedCluster{Cluster: testcluster.Start(t, testcluster.Genesis(4), node.Options{Machine: kv.Machine{}}), t: t}
	o := c.Options
	o.Key = c.Key("operator")
	c.operator, c.tenant = testcluster.Admin(t, o), directory.Client{Name: "tenant", Rights: directory.Write, Keyspaces: []string{"own"}}
	c.key, c.tenant.Key = seededKey(1)
	_, other := seededKey(2)
	_, revoked := seededKey(3)
	_, _, err := testcluster.Connect(t, c.Options).Keyspace("hidden-data").Put(t.Context(), kv.Put{Key: []byte("key")})
	must(t, err)
	for _, command := range []directory.Command{
		&directory.PutClient{Client: c.tenant},
		&directory.PutClient{Client: directory.Client{Key: other, Name: "hidden-client",
			Grants: []directory.Grant{{Keyspaces: "hidden-data", Prefix: "hidden-prefix", Right: machine.RightWrite}}}},
		&directory.PutClient{Client: directory.Client{Key: revoked, Name: "hidden-revoked"}},
		&directory.RevokeClient{Key: revoked, Name: "hidden-revoked"},
		&directory.Configure{Name: directory.QuotaSetting + "hidden-quota*", Value: "1GiB"},
		&directory.Configure{Name: directory.PermanentName, Value: "hidden-permanent,own"},
		&directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: []byte("hidden-deleted")},
		&directory.RestoreKeyspaces{Target: []byte("hidden-restored"), Source: []byte("hidden-restored")},
	} {
		c.Submit(c.operator, command)
	}
	c.awaitNodes()
	return c
}

// awaitNodes waits until every node has the current directory, and so knows the tenant's rights.
func (c *sharedCluster) awaitNodes() {
	s, err := c.operator.Directory(c.t.Context())
	must(c.t, err)
	for _, n := range s.Nodes {
		testcluster.Await(c.t, func() error {
			m, err := c.operator.Ask(c.t.Context(), route.Node{ID: n.ID, Node: n.Node}, 0, &control.GetRoute{Keyspace: []byte("own")})
			if r, ok := m.(*control.Route); !ok || r.Certificate.Summary().Directory.Version < s.Version {
				return errors.Join(err, fmt.Errorf("node %d is behind", n.ID))
			}
			return nil
		})
	}
}

// unanswered lists the questions that only nodes get an answer to, or that name no cluster.
var unanswered = []string{"GetPage", "GetExport", "GetState", "GetLineage"}

// askEverything uses a key for data, and puts every question to every node. It returns what the key has received of the hidden names.
func (c *sharedCluster) askEverything(key ed25519.PrivateKey) []string {
	t, ctx, x := c.t, c.t.Context(), newTap(c.t, c.Cluster, key)
	o := client.Options{Genesis: c.Genesis, Key: key, Addresses: x.addresses, Keyspace: "own", Timeout: time.Minute}
	data, conn := testcluster.Connect(t, o), testcluster.Admin(t, o)
	_, _, err := data.Put(ctx, kv.Put{Key: []byte("key")})
	must(t, err)
	_, _, err = data.Get(ctx, []byte("key"))
	must(t, err)
	data.Probe(ctx)
	s, err := conn.Directory(ctx)
	must(t, err)
	_, err = conn.Keyspaces(ctx, 0, directory.Everything())
	must(t, err)
	if _, err := conn.Events(ctx, directory.EventQuery{Limit: 100}); !errors.Is(err, admin.ErrConfined) {
		must(t, err)
	}
	for _, n := range s.Nodes {
		for _, m := range control.Messages() {
			if name := reflect.TypeOf(m).Elem().Name(); strings.HasPrefix(name, "Get") && !slices.Contains(unanswered, name) {
				if _, err := conn.Ask(ctx, route.Node{ID: n.ID, Node: n.Node}, 0, m); err != nil {
					t.Fatalf("%s: %v", name, err)
				}
			}
		}
	}
	return x.find(hiddenName)
}

func TestConfinedKeyReceivesNoNamesOfOthers(t *testing.T) {
	t.Parallel()
	c := startSharedCluster(t)
	if found := c.askEverything(c.key); found != nil {
		t.Errorf("the confined key has received %q", found)
	}
	if found := c.askEverything(c.Key("client")); len(found) != 1+strings.Count(hiddenName.String(), "|") {
		t.Errorf("a key that is not confined has received only %q", found)
	}
}

// newTenantDir returns a client directory as `tagma client add --out` writes it.
func (c *sharedCluster) newTenantDir() string {
	dir := c.t.TempDir()
	must(c.t, files.WriteKey(filepath.Join(dir, files.KeyFile), c.key))
	must(c.t, files.WriteFile(filepath.Join(dir, files.GenesisFile), c.Genesis.Encode(), 0o644))
	must(c.t, c.operator.SaveHistoryFor(dir, auth.PublicKey{}))
	return dir
}

func wantNoHiddenNames(t *testing.T, dir string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	must(t, err)
	for _, e := range entries {
		raw, err := os.ReadFile(filepath.Join(dir, e.Name()))
		must(t, err)
		if name := hiddenName.Find(raw); name != nil {
			t.Errorf("the file %s has the name %s", e.Name(), name)
		}
	}
}

func TestConfinedKeyLearnsItsOwnRights(t *testing.T) {
	t.Parallel()
	c, ctx := startSharedCluster(t), t.Context()
	o := client.Options{Dir: c.newTenantDir(), Keyspace: "own", Timeout: time.Minute}
	data, conn := testcluster.Connect(t, o), testcluster.Admin(t, o)
	_, _, err := data.Put(ctx, kv.Put{Key: []byte("key")})
	must(t, err)
	if _, _, err = data.Keyspace("other").Get(ctx, []byte("key")); !errors.Is(err, client.ErrDenied) || !strings.Contains(err.Error(), `"tenant"`) {
		t.Errorf("a read of another keyspace: %v", err)
	}
	data.Close()
	s, err := conn.Directory(ctx)
	if must(t, err); !s.Redacted || !reflect.DeepEqual(s.Policy.Clients, []directory.Client{c.tenant}) {
		t.Errorf("the tenant sees the clients %v", s.Policy.Clients)
	}
	if permanent, err := conn.Permanent(ctx, s, "own"); err != nil || !permanent {
		t.Errorf("the tenant's keyspace is not said to be permanent: %v", err)
	}
	if _, err := conn.Permanent(ctx, s, "hidden-permanent"); err == nil {
		t.Error("the tenant is told whether another keyspace is permanent")
	}
	c.operator.Remember(o.Dir)
	wantNoHiddenNames(t, o.Dir)
	if known, err := files.ReadDirectory(o.Dir, c.Genesis); err != nil || known.Version != 0 {
		t.Errorf("a node would start from the tenant's file: %v", err)
	}

	c.tenant.Keyspaces = nil
	c.Submit(c.operator, &directory.PutClient{Client: c.tenant})
	if s, err = conn.Directory(ctx); err != nil || s.Redacted || len(s.Policy.Quotas) != 1 {
		t.Errorf("the key is no longer confined, and still lacks rows: %v", err)
	}
}
