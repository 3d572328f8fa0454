package clients

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// series scrapes the server's metrics, by name with labels.
func (s *heavyServer) series(t *testing.T) map[string]float64 {
	r, err := http.Get("http://" + s.address + "/metrics")
	check(t, err)
	text, err := io.ReadAll(r.Body)
	check(t, err)
	check(t, r.Body.Close())
	values := map[string]float64{}
	for line := range strings.Lines(string(text)) {
		if at := strings.LastIndexByte(line, ' '); at > 0 && line[0] != '#' {
			values[line[:at]], err = strconv.ParseFloat(strings.TrimSpace(line[at:]), 64)
			check(t, err)
		}
	}
	return values
}

// The series that etcd's dashboard draws have etcd's names and labels, and follow a workload.
// All etcd servers of a process share their metrics, so this test must not run in parallel.
func TestDashboardSeries(t *testing.T) {
	runHeavy(t, heavySetup{}, func(t *testing.T, s *heavyServer) {
		s.writeHistory(t, 1, 10, 100_000)
		<-s.Watch(t.Context(), "a", clientv3.WithCreatedNotify())
		_, err := s.Get(t.Context(), "history/", clientv3.WithPrefix())
		check(t, err)
		if _, err := s.Get(t.Context(), "a", clientv3.WithRev(99)); err == nil {
			t.Fatal("read a future revision")
		}
		const unary, unbounded = `grpc_service="etcdserverpb.KV",grpc_type="unary"}`, 1e12
		got, end, poll := s.series(t), time.Now().Add(time.Minute), time.Tick(50*time.Millisecond)
		for _, want := range []struct {
			series      string
			least, most float64
		}{
			{"etcd_server_has_leader", 1, 1},
			{"etcd_server_leader_changes_seen_total", 0, 100},
			{"etcd_server_proposals_committed_total", 10, 1000},
			{"etcd_server_proposals_applied_total", 10, 1000},
			{"etcd_debugging_mvcc_current_revision", 11, 11},
			{"etcd_mvcc_db_total_size_in_bytes", 1e6, 1.1e6},
			{"etcd_mvcc_db_total_size_in_use_in_bytes", 1e6, 1.1e6},
			{"etcd_network_client_grpc_received_bytes_total", 1e6, 1.1e6},
			{"etcd_network_client_grpc_sent_bytes_total", 1e5, 1.1e5},
			{"process_resident_memory_bytes", 1e6, unbounded},
			{`grpc_server_started_total{grpc_method="Txn",` + unary, 10, 10},
			{`grpc_server_handled_total{grpc_code="OutOfRange",grpc_method="Range",` + unary, 1, 1},
			{`grpc_server_handled_total{grpc_code="Unavailable",grpc_method="Put",` + unary, 0, 0},
			{`grpc_server_started_total{grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"}`, 1, 1},
			{`grpc_server_started_total{grpc_method="LeaseKeepAlive",grpc_service="etcdserverpb.Lease",grpc_type="bidi_stream"}`, 0, 0},
		} {
			if s.name == "etcd" { // its counters include earlier tests
				want.most = unbounded
			}
			for value, ok := got[want.series]; !ok || value < want.least || value > want.most; value, ok = got[want.series] {
				if (<-poll).After(end) {
					t.Fatalf("got %v (exported: %v), want %+v", value, ok, want)
				}
				got = s.series(t)
			}
		}
	})
}
