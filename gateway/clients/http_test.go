package clients

import (
	"bufio"
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// TestJSON calls the gateway as a program without gRPC does, and as a page in a browser
// would that has no business here.
func TestJSON(t *testing.T) {
	base := "http://" + startTagma(t)
	evidence := `{"evidence":[]}`
	if os.Getenv("TROUBLE") == "liar" { // from the first checkpoint on, there is evidence against it
		evidence = `{"evidence":[`
	}
	for _, c := range []struct {
		method, path, body, host, origin string
		header                           string // set to "x"
		status                           int
		want                             string
	}{
		{path: "/v3/kv/put", body: `{"key":"Zm9v","value":"YmFy"}`, status: 200, want: `"revision":"2"`},
		{path: "/v3/kv/range", body: `{"key":"Zm9v"}`, status: 200, want: `"value":"YmFy"`},
		{path: "/v3/kv/range", body: `{"key":""}`, status: 400, want: "etcdserver: key is not provided"},
		{path: "/v3/kv/txn", body: `{"success":[{"requestRange":{"key":"Zm9v"}},{"request_range":{"key":"Zm9v"}}]}`, status: 200, want: `"succeeded":true`},
		{method: "PUT", path: "/v1/keys/a/b", body: "1", status: 200, want: `{"revision":3}`},
		{method: "GET", path: "/v1/keys/a/b", status: 200, want: "1"},
		{method: "PUT", path: "/v1/keys//a", body: "1", status: 400, want: "%2F"},
		{method: "PUT", path: "/v1/keys/a/../b", body: "1", status: 400, want: "%2E"},
		{method: "GET", path: "/v1/keys/a/c", status: 404, want: `"outcome":"not done"`},
		{method: "GET", path: "/v1/range?prefix=a", status: 200, want: `"pairs":[{"create":3,"key":"a/b","mod":3,"value":"1","version":1}]`},
		{path: "/v1/txn", body: `{"if":[{"key":"a/b","mod":3}],"then":[{"key":"a/c","value":"2"},{"key":"a/b"}]}`, status: 200, want: `"succeeded":true`},
		{path: "/v1/txn", body: `{"if":[{"key":"a/b","mod":9}]}`, status: 200, want: `"succeeded":false`},
		{method: "PUT", path: "/v1/keys/large", body: strings.Repeat("v", 1_400_000), status: 200},
		{path: "/v1/txn", body: `{"then":[{"key":"large"},{"key":"large"},{"key":"none"}]}`, status: 200, want: `{"cut":true},null]`},
		{path: "/v1/txn", body: `{"if":[{"key":"a/b","mod":3,"value":"9"}],"then":[{"key":"a/b"}]}`, status: 400, want: "one of"},
		{path: "/v1/txn", body: `{"if":[{"key":"a/b"}]}`, status: 400, want: "a mod or a value"},
		{path: "/v1/txn", body: `{"then":[{"key":"a/b","value":"9","delete":true}]}`, status: 400, want: "one of"},
		{path: "/v1/txn", body: `{"then":{}}`, status: 400, want: "are lists"},
		{path: "/v1/txn", body: `{"wenn":[]}`, status: 400, want: "unknown field"},
		{method: "DELETE", path: "/v1/range", status: 400, want: "say which keys"},
		{method: "DELETE", path: "/v1/range?prefix=", status: 400, want: "say which keys"},
		{method: "DELETE", path: "/v1/range?prefx=a", status: 400, want: "there is no parameter prefx here"},
		{method: "DELETE", path: "/v1/range?from=a&to=", status: 400, want: "say which keys"},
		{method: "DELETE", path: "/v1/range?from=a&to=9%", status: 400, want: "%25"},
		{method: "DELETE", path: "/v1/range?from=a;to=b", status: 400, want: "%3B"},
		{method: "DELETE", path: "/v1/range?prefix=z&prefix=a", status: 400, want: "more than once"},
		{method: "DELETE", path: "/v1/range?prefix=a", header: "If-Match", status: 400, want: "only to /v1/keys"},
		{path: "/v1/txn", body: `{}`, header: "If-None-Match", status: 400, want: "only to /v1/keys"},
		{path: "/v1/txn", body: `{"then":[{"key":"a/c","delete":true}]} {}`, status: 400, want: "after top-level value"},
		{method: "GET", path: "/v1/watch", header: "Last-Event-ID", status: 400, want: "Last-Event-ID must be"},
		{method: "PATCH", path: "/v1/keys/a", status: 404, want: `"error":"there is no PATCH /v1/keys/a`},
		{method: "DELETE", path: "/v1/keys/a/c", status: 200, want: `"deleted":1`},
		{method: "GET", path: "/metrics", status: 200, want: `tagma_gateway_reads_total{how="agreed"}`},
		{method: "GET", path: "/v1/evidence", status: 200, want: evidence},
		{method: "GET", path: "/v1/openapi.json", status: 200, want: `"openapi":"3.1.0"`},
		{path: "/v3/kv/put", body: `{"key":"Zm9v"}`, host: "evil.example", status: 403, want: "only loopback"},
		{path: "/v3/kv/put", body: `{"key":"Zm9v"}`, origin: "http://evil.example", status: 403},
	} {
		r, err := http.NewRequestWithContext(t.Context(), cmp.Or(c.method, http.MethodPost), base+c.path, strings.NewReader(c.body))
		check(t, err)
		r.Host = c.host
		if c.header != "" {
			r.Header.Set(c.header, "x")
		}
		if c.origin != "" {
			r.Header.Set("Origin", c.origin)
		}
		answer, err := http.DefaultClient.Do(r)
		check(t, err)
		text, err := io.ReadAll(answer.Body)
		check(t, err)
		answer.Body.Close()
		if answer.StatusCode != c.status || !strings.Contains(strings.ReplaceAll(string(text), " ", ""), strings.ReplaceAll(c.want, " ", "")) {
			t.Errorf("%+v: %d %s", c, answer.StatusCode, text)
		}
	}
}

// TestListensHere: nobody else can use a gateway.
func TestListensHere(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "demo")
	startTagmaIn(t, dir)
	for _, address := range []string{"0.0.0.0:0", ":0", "[::]:0", "192.0.2.1:0"} {
		if err := commands(t, dir).Run("gateway", "--listen", address).Check(2, "could lie to them"); err != nil {
			t.Error(err)
		}
	}
}

// TestJSONAsEtcd compares what an etcd and a gateway answer to programs without gRPC, streams
// included: of those the first answers.
func TestJSONAsEtcd(t *testing.T) {
	sides := []string{"http://" + startEtcdAt(t, t.TempDir(), testport.Address(t)), "http://" + startTagma(t)}
	awaitStorageVersion(t, sides[0])
	for _, c := range []struct {
		path, body string
		answers    int
	}{
		{"/version", "", 1},
		{"/health", "", 1},
		{"/readyz", "", 0},
		{"/v3/kv/put", `{"key":"Zm9v","value":"YmFy"}`, 1},
		{"/v3/lease/grant", `{"ID":"7","TTL":"60"}`, 1},
		{"/v3/kv/put", `{"key":"Zm9v","lease":"7"}`, 1},
		{"/v3/lease/keepalive", `{"ID":"7"}`, 1},
		{"/v3/lease/leases", `{}`, 1},
		{"/v3/lock/lock", `{"name":"bG9jaw==","lease":"7"}`, 1},
		{"/v3/election/leader", `{"name":"bG9jaw=="}`, 1}, // a lock is an election
		{"/v3/watch", `{"create_request":{"key":"Zm9v","start_revision":"2"}}`, 2},
		{"/v3/lease/revoke", `{"ID":"7"}`, 1},
		{"/v3/lease/timetolive", `{"ID":"7","keys":true}`, 1},
	} {
		var said [2][]any
		for i, base := range sides {
			method := http.MethodPost
			if c.body == "" {
				method = http.MethodGet
			}
			r, err := http.NewRequestWithContext(t.Context(), method, base+c.path, strings.NewReader(c.body))
			check(t, err)
			answer, err := http.DefaultClient.Do(r)
			check(t, err)
			defer answer.Body.Close()
			said[i] = append(said[i], answer.StatusCode)
			if c.answers == 0 {
				text, err := io.ReadAll(answer.Body)
				check(t, err)
				said[i] = append(said[i], string(text))
			}
			for d := json.NewDecoder(answer.Body); len(said[i]) <= c.answers; {
				var one map[string]any
				check(t, d.Decode(&one))
				for _, part := range []any{one, one["result"]} {
					if fields, ok := part.(map[string]any); ok && fields["header"] != nil {
						fields["header"] = fields["header"].(map[string]any)["revision"]
					}
				}
				said[i] = append(said[i], one)
			}
		}
		if !reflect.DeepEqual(said[0], said[1]) {
			t.Errorf("%s %s: etcd says\n%v\ntagma says\n%v", c.path, c.body, said[0], said[1])
		}
	}
}

// TestServerSentEvents watches as a page does, which goes on where it was cut off.
func TestServerSentEvents(t *testing.T) {
	base := "http://" + startTagma(t)
	events := func(last string) *bufio.Reader {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, base+"/v1/watch?prefix=a", nil)
		check(t, err)
		r.Header.Set("Last-Event-ID", last)
		answer, err := http.DefaultClient.Do(r)
		check(t, err)
		t.Cleanup(func() { answer.Body.Close() })
		return bufio.NewReader(answer.Body)
	}
	read := func(from *bufio.Reader, want string) {
		t.Helper()
		got := ""
		for len(got) < len(want) {
			block := ""
			for !strings.HasSuffix(block, "\n\n") {
				line, err := from.ReadString('\n')
				check(t, err)
				block += line
			}
			if heartbeat := strings.HasPrefix(block, "id: ") && !strings.Contains(block, "data: "); !heartbeat {
				got += block
			}
		}
		if got != want {
			t.Errorf("read %q; want %q", got, want)
		}
	}
	stream := events("")
	read(stream, ": revision 1\nid: 1\n\n")
	for _, path := range []string{"a/1", "b", "a/2"} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPut, base+"/v1/keys/"+path, strings.NewReader("x"))
		check(t, err)
		answer, err := http.DefaultClient.Do(r)
		check(t, err)
		answer.Body.Close()
	}
	const second = "id: 4\ndata: [{\"create\":4,\"key\":\"a/2\",\"mod\":4,\"value\":\"x\",\"version\":1}]\n\n"
	const first = "id: 2\ndata: [{\"create\":2,\"key\":\"a/1\",\"mod\":2,\"value\":\"x\",\"version\":1}]\n\n"
	read(stream, first+second)
	read(events("2"), ": revision 4\nid: 2\n\n"+second)
	read(events("1"), ": revision 4\nid: 1\n\n"+first+second) // disconnected before the first event
}

// awaitStorageVersion waits until a new etcd has raised the version of its storage, which it does in the background.
func awaitStorageVersion(t *testing.T, base string) {
	testcluster.Until(t, "etcd's storage has the server's version", func() bool {
		answer, err := http.Get(base + "/version")
		check(t, err)
		defer answer.Body.Close()
		var versions struct{ EtcdServer, Storage string }
		check(t, json.NewDecoder(answer.Body).Decode(&versions))
		return strings.HasPrefix(versions.EtcdServer, strings.TrimSuffix(versions.Storage, "0"))
	})
}
