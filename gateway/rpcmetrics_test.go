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
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// serveCounted serves the health service with metrics, and connects to it.
func serveCounted(t *testing.T, m *rpcMetrics, server *grpc.Server) (*prometheus.Registry, *grpc.ClientConn) {
	t.Cleanup(server.Stop)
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
	t.Cleanup(func() { _ = conn.Close() })
	return registry, conn
}

func TestUnreadRequestsAndCancelledStreamsAreCounted(t *testing.T) {
	var m rpcMetrics
	server := grpc.NewServer(grpc.MaxRecvMsgSize(100), grpc.StreamInterceptor(m.countStream), grpc.WaitForHandlers(true))
	registry, conn := serveCounted(t, &m, server)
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
	checkSeries(t, registry, map[string]float64{
		"started_total Check": 3, "msg_received_total Check": 2, "msg_sent_total Check": 1,
		"handled_total OK Check": 1, "handled_total NotFound Check": 1, "handled_total ResourceExhausted Check": 1,
		"started_total Watch": 1, "msg_received_total Watch": 1, "msg_sent_total Watch": 1, "handled_total Canceled Watch": 1,
		"handling_seconds Check": 3, "handling_seconds Watch": 1,
	})
}

func TestResponsesAndBytesCountOnlyIfTheyPass(t *testing.T) {
	var m rpcMetrics
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	server := grpc.NewServer(grpc.WaitForHandlers(true), grpc.ForceServerCodecV2(countedCodec{encoding.GetCodecV2("proto"), &m}),
		grpc.UnaryInterceptor(func(call context.Context, request any, _ *grpc.UnaryServerInfo, _ grpc.UnaryHandler) (any, error) {
			if request.(*grpc_health_v1.HealthCheckRequest).Service == "late" {
				cancel()
				<-call.Done()
			}
			return &grpc_health_v1.HealthCheckResponse{Status: grpc_health_v1.HealthCheckResponse_SERVING}, nil
		}))
	registry, conn := serveCounted(t, &m, server)
	for _, c := range []struct {
		service string
		want    codes.Code
	}{{"a", codes.OK}, {"\xff is no UTF-8", codes.Internal}, {"late", codes.Canceled}} {
		err := conn.Invoke(ctx, grpc_health_v1.Health_Check_FullMethodName, wrapperspb.Bytes([]byte(c.service)), &grpc_health_v1.HealthCheckResponse{})
		if status.Code(err) != c.want {
			t.Fatalf("%q: got %v, want %v", c.service, err, c.want)
		}
	}
	server.Stop()
	checkSeries(t, registry, map[string]float64{
		"started_total Check": 3, "msg_received_total Check": 2, "msg_sent_total Check": 1,
		"handled_total OK Check": 1, "handled_total Internal Check": 1, "handled_total Canceled Check": 1,
		"etcd_network_client_grpc_received_bytes_total": 3 + 6, "etcd_network_client_grpc_sent_bytes_total": 2,
	})
}

// checkSeries compares counters, and the sample counts of histograms, by name, code and method.
func checkSeries(t *testing.T, registry *prometheus.Registry, series map[string]float64) {
	t.Helper()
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
			got[name] = series.GetCounter().GetValue() + float64(series.GetHistogram().GetSampleCount())
		}
	}
	for name, want := range series {
		if got[name] != want {
			t.Errorf("%s is %v, want %v", name, got[name], want)
		}
	}
}
