package gateway

import (
	"cmp"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

func TestSetRefusesConfusedKeyspaces(t *testing.T) {
	for want, keyspaces := range map[string][]Keyspace{
		"at least one":           nil,
		`keyspace ""`:            {{}},
		"of UTF-8":               {{Name: "\xff"}},
		"cannot serve":           {{Name: string(pbft.ClusterKeyspace)}},
		"named twice":            {{Name: "a"}, {Name: "a"}},
		"both advertise http://": {{Name: "a", Advertise: "http://h:1"}, {Name: "b", Advertise: "http://h:2", Others: []string{"http://h:1"}}},
	} {
		if _, err := NewSet(Options{}, keyspaces...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %s", keyspaces, err, want)
		}
	}
	if _, err := NewSet(Options{TxnKeyspaces: []string{"a", "b"}}, Keyspace{Name: "a"}); err == nil || !strings.Contains(err.Error(), `"b" is listed for transactions`) {
		t.Errorf("transactions with a keyspace that is not served: %v", err)
	}
}

// expectHTTP sends a request to a URL, given after its method.
func expectHTTP(t *testing.T, request, body string, code int, want ...string) string {
	t.Helper()
	method, url, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(response.Body)
	if err = cmp.Or(err, response.Body.Close()); err != nil || response.StatusCode != code {
		t.Fatalf("%s: %d %.300s, %v", request, response.StatusCode, text, err)
	}
	for _, part := range want {
		if !strings.Contains(string(text), part) {
			t.Errorf("%s: %.300s lacks %s", request, text, part)
		}
	}
	return string(text)
}

func TestSetSeparatesKeyspacesAndSharesLimits(t *testing.T) {
	cluster := testcluster.New(kv.Machine{})
	defer cluster.Close()
	set, err := NewSet(Options{Client: cluster.Client, MaxMemory: 64 << 20, TxnKeyspaces: []string{"b", "c"}}, Keyspace{Name: "a"}, Keyspace{Name: "b"}, Keyspace{Name: "c"})
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	defer serving.Wait()
	defer set.Close()
	var urls []string
	for _, g := range set {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		urls = append(urls, "http://"+l.Addr().String())
		serving.Go(func() { _ = g.Serve(l) })
	}
	monitor := httptest.NewServer(set.Monitor())
	defer monitor.Close()
	a, b := urls[0], urls[1]

	expectHTTP(t, "PUT "+a+"/v1/keys/k", "in a", 200)
	expectHTTP(t, "GET "+b+"/v1/keys/k", "", 404)
	if pair, _, err := cluster.Client.Keyspace("a").Get(t.Context(), []byte("k")); err != nil || string(pair.Value) != "in a" {
		t.Errorf("keyspace a has %q, %v", pair.Value, err)
	}
	const inA, inB = `etcd_debugging_mvcc_current_revision{keyspace="a"} 2`, `etcd_debugging_mvcc_current_revision{keyspace="b"} 1`
	expectHTTP(t, "GET "+monitor.URL+"/metrics", "", 200, inA, inB, "\ntagma_gateway_connections 2", `tagma_gateway_reads_total{how="agreed",keyspace="b"}`)
	if text := expectHTTP(t, "GET "+b+"/metrics", "", 200, inB); strings.Contains(text, `keyspace="a"`) {
		t.Error("the address of b has the metrics of a")
	}

	checkTransactionsAcross(t, cluster.Client, a, b, urls[2])

	set[0].ports.budget.add(60 << 20)
	expectHTTP(t, "GET "+b+"/v1/keys/k", "", 503, "memory limit")
	set[0].ports.budget.add(-60 << 20)

	expectHTTP(t, "GET "+monitor.URL+"/readyz", "", 200)
	set[0].Close()
	expectHTTP(t, "GET "+monitor.URL+"/readyz", "", 503, `keyspace "a": `)
	expectHTTP(t, "GET "+b+"/readyz", "", 200)
	ticks := set[1].ports.ticks.Load()
	testcluster.Until(t, "the limits are enforced for the remaining gateway", func() bool { return set[1].ports.ticks.Load() > ticks+1 })
}
