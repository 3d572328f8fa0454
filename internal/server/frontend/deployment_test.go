package frontend

import (
	"cmp"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

func TestDeployment(t *testing.T) {
	cluster := testcluster.New(kv.Machine{})
	defer cluster.Close()
	t.Run("hosts", func(t *testing.T) { checkHosts(t, cluster.Client) })
	t.Run("streams", func(t *testing.T) { checkStreams(t, cluster.Client) })
	t.Run("handshakes", func(t *testing.T) { checkHandshakes(t, cluster.Client) })
	t.Run("readiness", func(t *testing.T) { checkReadiness(t, cluster.Client) })
	t.Run("authorities", func(t *testing.T) { checkAuthorities(t, cluster.Client) })
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// run serves on a free port until the test ends.
func run(t *testing.T, c *client.Client, o Options) *Server {
	o.Listen = "127.0.0.1:0"
	s, err := Open(t.Context(), c, o)
	must(t, err)
	ended := make(chan error, 1)
	go func() { ended <- s.Run(t.Context(), cmp.Or(o.Gateway.Log, slog.New(slog.DiscardHandler)), 0) }()
	t.Cleanup(func() { must(t, <-ended) })
	return s
}

func checkHosts(t *testing.T, c *client.Client) {
	for list, hosts := range map[string]map[string]int{
		"":                          {"localhost:1": 200, "[::1]:1": 200, "upstream": 403},
		"Upstream kv:8080 fd00::12": {"127.0.0.1": 200, "upstream": 200, "UPSTREAM:80": 200, "kv": 200, "[fd00::12]:80": 200, "upstream.test": 403},
		"*":                         {"upstream": 200},
	} {
		s := run(t, c, Options{Gateway: gateway.Options{HostWhitelist: strings.Fields(list)}})
		for host, want := range hosts {
			r, err := http.NewRequest(http.MethodGet, "http://"+s.Addresses()+"/version", nil)
			must(t, err)
			r.Host = host
			response, err := http.DefaultClient.Do(r)
			must(t, err)
			text, err := io.ReadAll(response.Body)
			must(t, cmp.Or(err, response.Body.Close()))
			explained := strings.Contains(string(text), host) && strings.Contains(string(text), "--host-whitelist")
			if response.StatusCode != want || want == 403 && !explained {
				t.Errorf("host %s with the list %q: %d %s", host, list, response.StatusCode, text)
			}
		}
	}
	for _, host := range []string{"http://upstream", "*.test", ""} {
		o := Options{Gateway: gateway.Options{HostWhitelist: []string{host}}}
		if _, err := o.limits(); err == nil || !strings.Contains(err.Error(), "not a host name") {
			t.Errorf("--host-whitelist %q: %v", host, err)
		}
	}
}

func checkStreams(t *testing.T, c *client.Client) {
	_, err := c.CreateTable(t.Context(), "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 2}})
	must(t, err)
	s := run(t, c, Options{})
	for _, x := range []struct{ method, path, body, want string }{
		{"GET", "/v1/watch?prefix=k", "", "no"},
		{"GET", "/v1/watch?prefix=k&table=t", "", "no"},
		{"POST", "/v3/watch", `{"create_request":{"key":"aw=="}}`, "no"},
		{"POST", "/v3beta/lease/keepalive", `{"ID":1}`, "no"},
		{"POST", "/v3/kv/range", `{"key":"aw=="}`, ""},
	} {
		testcluster.Until(t, "the gateway serves "+x.path, func() bool {
			r, err := http.NewRequest(x.method, "http://"+s.Addresses()+x.path, strings.NewReader(x.body))
			must(t, err)
			response, err := http.DefaultClient.Do(r)
			must(t, err)
			must(t, response.Body.Close())
			if got := response.Header.Get("X-Accel-Buffering"); response.StatusCode == http.StatusOK && got != x.want {
				t.Errorf("%s: X-Accel-Buffering is %q, want %q", x.path, got, x.want)
			}
			return response.StatusCode == http.StatusOK
		})
	}
}
