//go:build root

package dynamo_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

const nameCallers = 64

// askForNames makes a call for each of so many names, and requires one status for all.
func (p process) askForNames(kind string, names int64, want int, call func(name string) (int, string)) {
	var next atomic.Int64
	var callers sync.WaitGroup
	began := time.Now()
	for range nameCallers {
		callers.Go(func() {
			for n := next.Add(1); n <= names && !p.Failed(); n = next.Add(1) {
				if status, text := call(fmt.Sprintf("missing-%d-%d", len(kind), n)); status != want {
					p.Errorf("name %d of %s gets status %d: %.200s", n, kind, status, text)
				}
			}
		})
	}
	callers.Wait()
	p.Logf("%d names of %s in %v; the peak so far is %s", names, kind, time.Since(began).Round(time.Second), p.peak())
}

// httpOver returns a function that calls a gateway's HTTP APIs on a Unix socket.
func httpOver(t *testing.T, socket string) func(method, path, body string) (int, string) {
	c := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: nameCallers, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}}
	return func(method, path, body string) (int, string) {
		request, err := http.NewRequestWithContext(t.Context(), method, "http://localhost"+path, strings.NewReader(body))
		if err != nil {
			return 0, err.Error()
		}
		response, err := c.Do(request)
		if err != nil {
			return 0, err.Error()
		}
		defer func() { _ = response.Body.Close() }()
		text, err := io.ReadAll(response.Body)
		if err != nil {
			return 0, err.Error()
		}
		return response.StatusCode, string(text)
	}
}

func TestRootGatewaySurvivesAMillionNamesAtTwiceItsBudget(t *testing.T) {
	const budget, names = 64 << 20, 1_000_000 / 4
	w := newWorld(t, testcluster.Start(t, testcluster.Genesis(1), node.Options{}))
	w.gateway().create(1, false)
	dir, err := os.MkdirTemp("", "names") // the path of t.TempDir is too long for a socket
	w.must(err)
	t.Cleanup(func() { w.must(os.RemoveAll(dir)) })
	socket := filepath.Join(dir, "socket")
	p, call := startLimited(t, w, budget, "--listen", "unix://"+socket, "--keyspace", "served"), httpOver(t, socket)
	p.Transport = &http.Transport{MaxIdleConnsPerHost: nameCallers}

	p.askForNames("DynamoDB tables", names, http.StatusBadRequest, func(name string) (int, string) {
		status, text, err := p.Call("DescribeTable", `{"TableName": "`+name+`"}`)
		if !strings.Contains(string(text), "ResourceNotFoundException") {
			status = 0
		}
		return status, fmt.Sprint(string(text), err)
	})
	p.askForNames("tables", names, http.StatusNotFound, func(name string) (int, string) {
		return call(http.MethodGet, "/v1/keys/k?table="+name, "")
	})
	p.askForNames("keyspaces", names, http.StatusForbidden, func(name string) (int, string) {
		return call(http.MethodPost, "/v1/txn", `{"then": [{"key": "k", "keyspace": "`+name+`"}]}`)
	})

	secret, err := client.NewSecret(t.Context(), "right")
	w.must(err)
	served := testcluster.Connect(t, w.cluster.Options).Keyspace("served")
	for _, op := range []kv.Access{{Do: kv.UserAdd, User: kv.Root, Secret: secret}, {Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, {Do: kv.AccessEnable}} {
		_, err := served.Execute(t.Context(), op)
		w.must(err)
	}
	logIn := func(name string) (int, string) {
		return call(http.MethodPost, "/v3/auth/authenticate", `{"name": "`+name+`", "password": "right"}`)
	}
	p.askForNames("users", names, http.StatusBadRequest, logIn)

	if status, text := logIn(kv.Root); status != http.StatusOK {
		t.Errorf("afterwards, a login gets status %d: %s", status, text)
	}
	p.succeed("PutItem", `{"TableName": "items", "Item": {"id": {"S": "a"}}}`)
}
