package node

import (
	"errors"
	"io"
	"net/http"
	"regexp"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testport"
)

func httpGet(t *testing.T, url string) (status int, body string) {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	raw, err := io.ReadAll(response.Body)
	if err := errors.Join(err, response.Body.Close()); err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(raw)
}

// awaitSamples waits until each pattern has matched a whole line of a scrape.
func awaitSamples(t *testing.T, address string, patterns ...string) {
	t.Helper()
	deadline := time.After(time.Minute)
	for len(patterns) > 0 {
		_, body := httpGet(t, "http://"+address+"/metrics")
		if regexp.MustCompile("(?m)^" + patterns[0] + "$").MatchString(body) {
			patterns = patterns[1:]
			continue
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-deadline:
			t.Fatalf("no sample matches %s in:\n%s", patterns[0], body)
		}
	}
}

func startWithMetrics(t *testing.T, c *cluster) (address string) {
	address = testport.Address(t)
	n, err := Start(Options{Dir: c.dirs[0], Metrics: address})
	if err != nil {
		t.Fatal(err)
	}
	c.nodes[0] = n
	t.Cleanup(func() { c.stop(0) })
	return address
}

func TestGaugesFollowPeers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4)
	address := startWithMetrics(t, c)
	awaitSamples(t, address, `tagma_ready{group="0"} 0`, `tagma_group_reachable_replicas{group="0"} 1`, `tagma_group_quorum{group="0"} 3`,
		`tagma_events_total{kind="evidence",.*} 0`, `tagma_frames_sent_total{kind="commit"} 0`, `tagma_peer_accused{group="0",peer="3"} 0`)
	c.start(1, 2)
	awaitSamples(t, address, `tagma_ready{group="0"} 1`, `tagma_group_reachable_replicas{group="0"} 3`, `tagma_peer_connected{peer="2"} 1`)
	awaitSamples(t, address, `tagma_link_bytes_total{direction="out",peer="2"} [1-9].*`, `tagma_link_bytes_total{direction="in",peer="1"} [1-9].*`,
		`tagma_link_bytes_total{direction="in",peer="3"} 0`, `tagma_link_dropped_frames_total{peer="others"} 0`, `tagma_link_queue_bytes{peer="3"} 0`,
		`tagma_link_retransmitted_bytes_total{peer="3"} 0`, `tagma_link_busy_seconds_total{direction="out",peer="3"} 0`, `tagma_link_wait_seconds{direction="in",peer="3"} 0`)
	c.stop(2)
	awaitSamples(t, address, `tagma_group_reachable_replicas{group="0"} 2`, `tagma_peer_connected{peer="2"} 0`, `tagma_zone_nodes{zone=""} 4`, `tagma_zone_nodes_down{zone=""} 2`,
		`tagma_link_bytes_total{direction="out",peer="2"} [1-9].*`)
}

func TestMetricsListener(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	address := startWithMetrics(t, c)
	c.open().put("key", "value")
	awaitSamples(t, address, `tagma_request_duration_seconds_count [1-9].*`, `tagma_storage_keys{group="0"} [1-9].*`,
		`tagma_primary{group="0"} 1`, `tagma_lag_slots{group="0"} 0`, `tagma_disk_capacity_bytes [1-9].*`, `go_goroutines .*`, `tagma_cpu_delay_seconds \d.*`,
		`tagma_link_bytes_total{direction="in",peer="clients"} [1-9].*`)
	for _, path := range []string{"/debug/pprof/", "/debug/pprof/heap", "/debug/state"} {
		if status, _ := httpGet(t, "http://"+address+path); status != http.StatusNotFound {
			t.Errorf("%s: status %d, want 404", path, status)
		}
	}
	c.nodes[0].turn.Lock()
	defer c.nodes[0].turn.Unlock()
	awaitSamples(t, address, `tagma_responsive 0`)
}
