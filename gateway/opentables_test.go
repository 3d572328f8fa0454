package gateway

import (
	"bufio"
	"crypto/ed25519"
	"net/http"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// delegateOf returns a client of a cluster whose key may act for any user.
func delegateOf(t *testing.T, cluster *testcluster.Cluster) *client.Client {
	o := cluster.Options
	o.Key = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	cluster.Submit(testcluster.Admin(t, cluster.Options), &directory.PutClient{Client: directory.Client{
		Key: auth.NewSigner(o.Key).Public(), Name: "gateway", Rights: directory.Write | directory.Admin | directory.Delegate}})
	c := testcluster.Connect(t, o)
	testcluster.Await(t, func() error { _, _, err := c.Get(t.Context(), []byte("k")); return err })
	return c
}

func createTable(t *testing.T, c *client.Client, name string) *client.Table {
	t.Helper()
	table, err := c.CreateTable(t.Context(), name, client.TableOptions{TableLayout: client.TableLayout{Shards: 1}})
	must(t, err)
	return table
}

func TestAuthEnableRefusesWhileATableIsOpen(t *testing.T) {
	t.Parallel()
	c := testcluster.Connect(t, testcluster.Start(t, testcluster.Genesis(1), node.Options{}).Options)
	table, a := createTable(t, c, "salaries"), serveAPI(t, c)
	a.expect("POST /v3/auth/user/add", `{"name":"root","password":"secret"}`, 200)
	a.expect("POST /v3/auth/user/grant", `{"user":"root","role":"root"}`, 200)
	a.expect("POST /v3/auth/enable", `{}`, 400, `"code":9`, "tagma auth enable --table=salaries")
	a.expect("PUT /v1/keys/k", "still without authentication", 200)
	restrict(t, table)
	a.expect("POST /v3/auth/enable", `{}`, 200)
}

func TestOpenTableOfAProtectedKeyspaceNeedsRoot(t *testing.T) {
	t.Parallel()
	c := delegateOf(t, testcluster.Start(t, testcluster.Genesis(1), node.Options{}))
	restrict(t, createTable(t, c, "t"))
	restrict(t, c)
	a := serveAPI(t, c)
	root, ann := a.as(kv.Root), a.as("ann")
	ann.expect("PUT /v1/keys/ann?table=t", "while it is protected", 200)

	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+a.address+"/v1/watch?table=t&prefix=ann", nil)
	must(t, err)
	request.Header = ann.header
	watch, err := http.DefaultClient.Do(request)
	must(t, err)
	defer func() { must(t, watch.Body.Close()) }()
	if watch.StatusCode != http.StatusOK {
		t.Fatal("the watch of a protected table:", watch.Status)
	}

	table, err := c.LoginTable(t.Context(), "t", kv.Root, "secret")
	must(t, err)
	_, err = table.Execute(t.Context(), kv.Access{Do: kv.AccessDisable})
	must(t, err)
	root.expect("PUT /v1/keys/ann?table=t", "confidential", 200)
	const refusal = "only a user with the role root"
	for request, body := range map[string]string{
		"GET /v1/keys/ann?table=t":          "",
		"GET /v1/range?table=t":             "",
		"PUT /v1/keys/ann?table=t":          "overwritten",
		"DELETE /v1/range?table=t&from=%00": "",
		"POST /v1/batch?table=t":            batchBody(`{"key":"ann"}`),
		"POST /v1/txn":                      `{"then":[{"key":"ann","table":"t"}]}`,
	} {
		ann.expect(request, body, 403, refusal)
	}
	root.expect("GET /v1/keys/ann?table=t", "", 200, "confidential")
	for lines := bufio.NewScanner(watch.Body); !strings.Contains(lines.Text(), refusal); {
		if !lines.Scan() || strings.Contains(lines.Text(), "confidential") {
			t.Fatalf("the watch sent %q, %v", lines.Text(), lines.Err())
		}
	}
}
