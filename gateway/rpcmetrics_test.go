package gateway

import (
	"context"
	"net"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

func TestUnreadRequestsAndCancelledStreamsAreCounted(t *testing.T) {
	var m rpcMetrics
	server := grpc.NewServer(grpc.MaxRecvMsgSize(100), grpc.StreamInterceptor(m.countStream), grpc.WaitForHandlers(true))
	defer server.Stop()
	grpc_health_v1.RegisterHealthServer(m.count(server), health.NewServer())
	registry := prometheus.NewRegistry()
	m.register(registry, server)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = server.Serve(l) }()
	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	c := grpc_health_v1.NewHealthClient(conn)
	for service, want := range map[string]codes.Code{"": codes.OK, "absent": codes.NotFound, strings.Repeat("x", 200): codes.ResourceExhausted} {
		if _, err := c.Check(t.Context(), &grpc_health_v1.HealthCheckRequest{Service: service}); status.Code(err) != want {
			t.Fatalf("got %v, want %v", err, want)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	stream, err := c.Watch(ctx, &grpc_health_v1.HealthCheckRequest{})
	if err == nil {
		_, err = stream.Recv()
	}
	if cancel(); err != nil {
		t.Fatal(err)
	}
	server.Stop()
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	for _, family := range families {
		for _, series := range family.Metric {
			name := strings.TrimPrefix(family.GetName(), "grpc_server_")
			for _, label := range series.Label {
				if label.GetName() == "grpc_code" || label.GetName() == "grpc_method" {
					name += " " + label.GetValue()
				}
			}
			got[name] = series.GetCounter().GetValue()
		}
	}
	for name, want := range map[string]float64{
		"started_total Check": 3, "msg_received_total Check": 2, "msg_sent_total Check": 1,
		"handled_total OK Check": 1, "handled_total NotFound Check": 1, "handled_total ResourceExhausted Check": 1,
		"started_total Watch": 1, "msg_received_total Watch": 1, "msg_sent_total Watch": 1, "handled_total Canceled Watch": 1,
	} {
		if got[name] != want {
			t.Errorf("%s is %v, want %v", name, got[name], want)
		}
	}
}
