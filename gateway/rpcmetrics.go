package gateway

import (
	"context"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"
)

// rpcMetrics is a stats.Handler that counts gRPC calls and their bytes under etcd's
// metric names. Only registered methods get series, so clients cannot add any.
type rpcMetrics struct {
	methods        map[string]*methodMetrics // by full name; constant after register
	received, sent prometheus.Counter
}

type methodMetrics struct {
	started, received, sent prometheus.Counter
	handled                 [codes.Unauthenticated + 1]prometheus.Counter
	latency                 func() prometheus.Observer // creates its series on first use
}

type methodMetricsKey struct{}

// register creates the series of a server's methods, before it serves.
func (m *rpcMetrics) register(r prometheus.Registerer, server *grpc.Server) {
	auto, labels := promauto.With(r), []string{"grpc_type", "grpc_service", "grpc_method"}
	counters := func(name, help string, labels ...string) *prometheus.CounterVec {
		return auto.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	}
	m.received = counters("etcd_network_client_grpc_received_bytes_total", "Bytes of messages from gRPC clients.").WithLabelValues()
	m.sent = counters("etcd_network_client_grpc_sent_bytes_total", "Bytes of messages to gRPC clients.").WithLabelValues()
	started := counters("grpc_server_started_total", "Calls that have started.", labels...)
	handled := counters("grpc_server_handled_total", "Calls that have ended, by status.", append(labels, "grpc_code")...)
	received := counters("grpc_server_msg_received_total", "Messages from clients.", labels...)
	sent := counters("grpc_server_msg_sent_total", "Messages to clients.", labels...)
	latency := auto.NewHistogramVec(prometheus.HistogramOpts{Name: "grpc_server_handling_seconds", Help: "Latency of calls."}, labels)
	m.methods = map[string]*methodMetrics{}
	for service, info := range server.GetServiceInfo() {
		for _, method := range info.Methods {
			values := []string{rpcType(method), service, method.Name}
			x := &methodMetrics{started: started.WithLabelValues(values...), received: received.WithLabelValues(values...), sent: sent.WithLabelValues(values...),
				latency: sync.OnceValue(func() prometheus.Observer { return latency.WithLabelValues(values...) })}
			for code := range x.handled {
				x.handled[code] = handled.WithLabelValues(append(values, codes.Code(code).String())...)
			}
			m.methods["/"+service+"/"+method.Name] = x
		}
	}
}

func rpcType(m grpc.MethodInfo) string {
	switch {
	case m.IsClientStream && m.IsServerStream:
		return "bidi_stream"
	case m.IsClientStream:
		return "client_stream"
	case m.IsServerStream:
		return "server_stream"
	}
	return "unary"
}

// TagRPC implements stats.Handler.
func (m *rpcMetrics) TagRPC(ctx context.Context, info *stats.RPCTagInfo) context.Context {
	return context.WithValue(ctx, methodMetricsKey{}, m.methods[info.FullMethodName])
}

// HandleRPC implements stats.Handler.
func (m *rpcMetrics) HandleRPC(ctx context.Context, event stats.RPCStats) {
	method, _ := ctx.Value(methodMetricsKey{}).(*methodMetrics)
	if method == nil {
		return
	}
	switch e := event.(type) {
	case *stats.Begin:
		method.started.Inc()
	case *stats.InPayload:
		method.received.Inc()
		m.received.Add(float64(e.Length))
	case *stats.OutPayload:
		method.sent.Inc()
		m.sent.Add(float64(e.Length))
	case *stats.End:
		method.latency().Observe(e.EndTime.Sub(e.BeginTime).Seconds())
		method.handled[min(status.Code(e.Error), codes.Unauthenticated)].Inc()
	}
}

// TagConn implements stats.Handler.
func (*rpcMetrics) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

// HandleConn implements stats.Handler.
func (*rpcMetrics) HandleConn(context.Context, stats.ConnStats) {}
