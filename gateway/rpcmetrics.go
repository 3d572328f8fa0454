package gateway

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
)

// rpcMetrics counts gRPC calls and their bytes under etcd's metric names. Only registered
// methods get series, so clients cannot add any. It is no stats.Handler, because gRPC copies
// the metadata of each call for one and allocates every event.
type rpcMetrics struct {
	methods        map[string]*methodMetrics // by full name; constant after register
	received, sent prometheus.Counter
}

type methodMetrics struct {
	started, received, sent prometheus.Counter
	handled                 [codes.Unauthenticated + 1]prometheus.Counter
	latency                 func() prometheus.Observer // creates its series on first use
}

// register creates the series of a server's methods, before it serves.
func (m *rpcMetrics) register(r prometheus.Registerer, server *grpc.Server) {
	auto, labels := promauto.With(r), []string{"grpc_type", "grpc_service", "grpc_method"}
	counters := func(name, help string, labels ...string) *prometheus.CounterVec {
		return auto.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	}
	m.received = counters("etcd_network_client_grpc_received_bytes_total", "Bytes of messages from gRPC clients.").WithLabelValues()
	m.sent = counters("etcd_network_client_grpc_sent_bytes_total", "Bytes of messages to gRPC clients.").WithLabelValues()
	started := counters("grpc_server_started_total", "Calls that have started. Compressed calls, which are refused, are not counted.", labels...)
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

// count returns a registrar whose unary methods are counted. An interceptor would miss the
// calls whose request is refused or cannot be decoded.
func (m *rpcMetrics) count(next grpc.ServiceRegistrar) grpc.ServiceRegistrar { return counted{m, next} }

type counted struct {
	metrics *rpcMetrics
	next    grpc.ServiceRegistrar
}

// RegisterService implements grpc.ServiceRegistrar.
func (c counted) RegisterService(given *grpc.ServiceDesc, implementation any) {
	service := *given
	service.Methods = slices.Clone(given.Methods)
	for i, m := range given.Methods {
		name := "/" + service.ServiceName + "/" + m.MethodName
		service.Methods[i].Handler = func(server any, ctx context.Context, decode func(any) error, next grpc.UnaryServerInterceptor) (any, error) {
			method := c.metrics.methods[name]
			began := method.begin()
			response, err := m.Handler(server, ctx, func(request any) error { return countIfDone(method.received, decode(request)) }, next)
			if err == nil {
				err = ctx.Err() // gRPC cannot send the response of a call that has ended
			}
			method.end(began, err)
			return response, countIfDone(method.sent, err)
		}
	}
	c.next.RegisterService(&service, implementation)
}

// countStream must be the outermost interceptor, so that it sees the final status.
func (m *rpcMetrics) countStream(server any, stream grpc.ServerStream, call *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	method := m.methods[call.FullMethod]
	began := method.begin()
	err := handle(server, countedStream{stream, method})
	method.end(began, err)
	return err
}

type countedStream struct {
	grpc.ServerStream
	method *methodMetrics
}

// SendMsg implements grpc.ServerStream.
func (s countedStream) SendMsg(m any) error {
	return countIfDone(s.method.sent, s.ServerStream.SendMsg(m))
}

// RecvMsg implements grpc.ServerStream.
func (s countedStream) RecvMsg(m any) error {
	return countIfDone(s.method.received, s.ServerStream.RecvMsg(m))
}

func countIfDone(messages prometheus.Counter, err error) error {
	if err == nil {
		messages.Inc()
	}
	return err
}

func (m *methodMetrics) begin() time.Time {
	m.started.Inc()
	return time.Now()
}

// end counts a call under the status that gRPC makes of its error.
func (m *methodMetrics) end(began time.Time, err error) {
	m.latency().Observe(time.Since(began).Seconds())
	s, ok := status.FromError(err)
	if !ok {
		s = status.FromContextError(err)
	}
	m.handled[min(s.Code(), codes.Unauthenticated)].Inc()
}

// countedCodec counts the bytes of the messages that it encodes or decodes.
type countedCodec struct {
	encoding.CodecV2
	metrics *rpcMetrics
}

// Unmarshal implements encoding.CodecV2.
func (c countedCodec) Unmarshal(data mem.BufferSlice, v any) error {
	size := data.Len()
	err := c.CodecV2.Unmarshal(data, v)
	if err == nil {
		c.metrics.received.Add(float64(size))
	}
	return err
}

// Marshal implements encoding.CodecV2.
func (c countedCodec) Marshal(v any) (mem.BufferSlice, error) {
	data, err := c.CodecV2.Marshal(v)
	c.metrics.sent.Add(float64(data.Len()))
	return data, err
}
