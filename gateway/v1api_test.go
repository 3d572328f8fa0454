package gateway

import (
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/node"
)

// api is a user of /v1.
type api struct {
	*testing.T
	g       *Gateway
	address string
	table   string // empty for the keyspace
	header  http.Header
}

type apiAnswer struct{ body, tag, caching string }

func serveAPI(t *testing.T, c *client.Client) api {
	m := serveMeteredWith(t, Options{Client: c, MaxMemory: 1 << 30})
	return api{T: t, g: m.g, address: m.address, header: http.Header{}}
}

func (a api) with(header, value string) api {
	a.header = a.header.Clone()
	a.header.Set(header, value)
	return a
}

// expect sends "METHOD PATH", and checks the status and parts of the answer.
func (a api) expect(request, body string, status int, want ...string) apiAnswer {
	a.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(a.Context(), method, "http://"+a.address+path, strings.NewReader(body))
	must(a, err)
	if r.Header = a.header; a.table != "" {
		r.URL.RawQuery += "&table=" + a.table
	}
	response, err := http.DefaultClient.Do(r)
	must(a, err)
	text, err := io.ReadAll(response.Body)
	if err = cmp.Or(err, response.Body.Close()); err != nil || response.StatusCode != status {
		a.Fatalf("%s with %v and %.100s: %d %.300s, %v", request, a.header, body, response.StatusCode, text, err)
	}
	for _, part := range want {
		if !strings.Contains(string(text), part) {
			a.Errorf("%s with %.100s: %.300s lacks %s", request, body, text, part)
		}
	}
	return apiAnswer{string(text), response.Header.Get("ETag"), response.Header.Get("Cache-Control")}
}

// as logs in to the gateway's keyspace.
func (a api) as(user string) api {
	var login struct{ Token string }
	must(a, json.Unmarshal([]byte(a.expect("POST /v3/auth/authenticate", `{"name":"`+user+`","password":"secret"}`, 200).body), &login))
	return a.with("Authorization", login.Token)
}

func TestKeysAndBatchesOverHTTP(t *testing.T) {
	t.Parallel()
	c := checkAPI(t, testcluster.Genesis(4))
	t.Run("long", func(t *testing.T) { serveAPI(t, c.Keyspace("long")).longBatches() })
	t.Run("repeated revision", func(t *testing.T) { serveAPI(t, c.Keyspace("recreated")).repeatedRevision() })
	t.Run("rights", func(t *testing.T) { serveAPI(t, c.Keyspace("guarded")).rights() })
}

// checkAPI starts a cluster, and parallel subtests for its keyspace and for a table of more shards than a narrow transaction spans.
func checkAPI(t *testing.T, genesis *client.Genesis) *client.Client {
	c := testcluster.Connect(t, testcluster.Start(t, genesis, node.Options{}).Options)
	_, err := c.CreateTable(t.Context(), "wide", client.TableOptions{TableLayout: client.TableLayout{Shards: 40}})
	must(t, err)
	served := serveAPI(t, c)
	for name, check := range map[string]func(api){
		"conditions": api.conditions, "batches": api.batches, "invalid": api.invalidBatches, "expiry": api.expiry, "revoked": api.revokedLease,
		"shared": api.sharedLeases, "empty tag": api.emptyIfMatch, "digests": api.digests, "caching": api.caching,
		"history": api.keyHistory,
	} {
		for _, table := range []string{"", "wide"} {
			t.Run(name+" "+cmp.Or(table, "keyspace"), func(t *testing.T) {
				t.Parallel()
				check(api{t, served.g, served.address, table, http.Header{}})
			})
		}
	}
	return c
}
