package gateway

import (
	"context"
	"io"
	"runtime"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

const (
	smallAnswer   = 4 << 10 // bytes of a response that streamBytes covers
	messagePrefix = 5       // bytes before each gRPC message
	watcherBytes  = 256     // of a watcher, beside its keys
)

type meteredBody struct {
	io.ReadCloser
	call *reservation
}

// Read implements io.Reader.
func (b meteredBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.call.add(2 * int64(n)) // the text, and its decoded form
	return n, err
}

// meterUnary must be the outermost interceptor, because it wraps the response.
func meterUnary(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	ctx, call := reserveForCall(ctx)
	defer call.release()
	response, err := handleLongRange(ctx, request, handle)
	if err != nil {
		return nil, err
	}
	return meteredMessage{response, call}, nil
}

func meterStream(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	ctx, call := reserveForCall(stream.Context())
	defer call.release()
	return handle(server, meteredStream{contextStream{stream, ctx}, call})
}

// size is the bytes reserved for a watcher.
func (one *watcher) size() int { return watcherBytes + len(one.interval.Key) + len(one.interval.End) }

// contextStream is a stream with a derived context.
type contextStream struct {
	grpc.ServerStream
	ctx context.Context
}

// Context implements grpc.ServerStream.
func (s contextStream) Context() context.Context { return s.ctx }

type meteredStream struct {
	grpc.ServerStream
	call *reservation
}

// SendMsg implements grpc.ServerStream.
func (s meteredStream) SendMsg(m any) error { return s.ServerStream.SendMsg(meteredMessage{m, s.call}) }

// RecvMsg implements grpc.ServerStream.
func (s meteredStream) RecvMsg(m any) error { return s.ServerStream.RecvMsg(meteredMessage{m, s.call}) }

// meteredMessage tells meteredCodec to which call a message belongs.
type meteredMessage struct {
	message any
	call    *reservation
}

// meteredCodec is the protobuf codec with accounting.
type meteredCodec struct{ encoding.CodecV2 }

// Unmarshal credits a stream for a consumed message, which streamMeter has charged.
func (c meteredCodec) Unmarshal(data mem.BufferSlice, v any) error {
	if m, ok := v.(meteredMessage); ok {
		m.call.add(-int64(messagePrefix + data.Len()))
		v = m.message
	}
	return c.CodecV2.Unmarshal(data, v)
}

// Marshal reserves a response until gRPC frees its buffer, which is long after the
// call has ended if the client does not read.
func (c meteredCodec) Marshal(v any) (mem.BufferSlice, error) {
	m, ok := v.(meteredMessage)
	if !ok {
		return c.CodecV2.Marshal(v)
	}
	var pages [][]byte
	if long, ok := m.message.(*longRange); ok {
		pages, m.message = long.pages, long.rest
	}
	encoded, err := proto.Marshal(m.message.(proto.Message))
	if err != nil {
		return nil, err
	}
	buffers := make(mem.BufferSlice, 0, len(pages)+1)
	for _, page := range pages {
		buffers = append(buffers, m.reserve(page))
	}
	return append(buffers, m.reserve(encoded)), nil
}

// reserve counts a part of the response against the call's connection.
func (m meteredMessage) reserve(encoded []byte) mem.Buffer {
	if len(encoded) <= smallAnswer {
		return mem.SliceBuffer(encoded)
	}
	r, held := &reservation{parent: m.call.parent}, encoded
	r.add(int64(len(held)))
	runtime.AddCleanup(&held[0], (*reservation).release, r) // gRPC need not free the buffers of an aborted stream
	return mem.NewBuffer(&held, releasingPool{response: r})
}

type releasingPool struct {
	mem.NopBufferPool
	response *reservation
}

// Put implements mem.BufferPool.
func (p releasingPool) Put(*[]byte) { p.response.release() }
