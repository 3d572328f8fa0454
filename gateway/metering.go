package gateway

import (
	"context"
	"runtime"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/kv"
)

const (
	smallAnswer    = memory.Allowance // bytes of a response that streamBytes covers
	messagePrefix  = 5                // bytes before each gRPC message
	watcherBytes   = 416              // of a watcher, beside its keys
	compactedBytes = 32               // of the ID of one that a compaction has ended
	queuedBytes    = 256              // of gRPC's record of a message that waits to be sent

	// What a key-value pair takes beside its key and value.
	encodedPairBytes = 32
	decodedPairBytes = 256
)

// pairsBytes is the memory of pairs that each have an overhead.
func pairsBytes(pairs []kv.KV, overhead int) (bytes int) {
	for i := range pairs {
		bytes += overhead + len(pairs[i].Key) + len(pairs[i].Value)
	}
	return bytes
}

// size is the bytes reserved for a watcher.
func (one *watcher) size() int {
	return watcherBytes + len(one.interval.Key) + len(one.interval.End) + len(one.interest.keys.Hi)
}

// contextStream is a stream with a derived context.
type contextStream struct {
	grpc.ServerStream
	ctx context.Context
}

// Context implements grpc.ServerStream.
func (s contextStream) Context() context.Context { return s.ctx }

// meteredStream reserves the messages of a stream in both directions.
type meteredStream struct {
	contextStream
	frames  *streamMeter
	id      uint32
	request *inbound // the latest
	refusal atomic.Pointer[error]
	queue   *sendQueue
}

// RecvMsg implements grpc.ServerStream. A request stays reserved until the handler asks for the next.
func (s *meteredStream) RecvMsg(m any) error {
	if s.request != nil {
		s.request.held.Release()
	}
	in := newInbound(s.ctx, m)
	s.request = in
	if err := s.ServerStream.RecvMsg(in); err != nil {
		return err
	}
	s.frames.consumed(s.id, messagePrefix+in.length)
	if in.refusal != nil {
		s.refusal.Store(&in.refusal)
	}
	return in.refusal
}

// SendMsg implements grpc.ServerStream. It reserves the message for as long as the
// client makes it wait, and the encoding before it allocates that.
func (s *meteredStream) SendMsg(m any) error {
	size := proto.Size(m.(proto.Message))
	held := memory.NewHold(s.ctx)
	defer held.Release()
	if err := held.Set(2 * size); err != nil {
		return err
	}
	encoded, err := proto.MarshalOptions{UseCachedSize: true}.Marshal(m.(proto.Message))
	if err != nil {
		return err
	}
	_ = held.Set(size) // shrinking never fails
	return s.ServerStream.SendMsg(mem.BufferSlice{s.queue.add(encoded)})
}

// meteredMessage tells meteredCodec to which unary call a response belongs.
type meteredMessage struct {
	message any
	call    *reservation
}

// meteredCodec is the protobuf codec with accounting.
type meteredCodec struct{ encoding.CodecV2 }

func newMeteredCodec() meteredCodec { return meteredCodec{encoding.GetCodecV2("proto")} }

// Unmarshal implements encoding.CodecV2.
func (c meteredCodec) Unmarshal(data mem.BufferSlice, v any) error {
	return v.(*inbound).decode(data)
}

// Marshal implements encoding.CodecV2.
func (c meteredCodec) Marshal(v any) (mem.BufferSlice, error) {
	switch v := v.(type) {
	case mem.BufferSlice:
		return v, nil
	case meteredMessage:
		return v.encode()
	}
	encoded, err := proto.Marshal(v.(proto.Message))
	return mem.BufferSlice{mem.SliceBuffer(encoded)}, err
}

// encode replaces the call's reservation with that of its response.
func (m meteredMessage) encode() (mem.BufferSlice, error) {
	var pages [][]byte
	if long, ok := m.message.(*longRange); ok {
		pages, m.message = long.pages, long.rest
	}
	encoded, err := proto.Marshal(m.message.(proto.Message))
	m.call.release()
	if err != nil || len(pages) == 0 && len(encoded) <= smallAnswer {
		return mem.BufferSlice{mem.SliceBuffer(encoded)}, err
	}
	queue, buffers := newSendQueue(m.call), make(mem.BufferSlice, 0, len(pages)+1)
	for _, page := range pages {
		buffers = append(buffers, queue.add(page))
	}
	return append(buffers, queue.add(encoded)), nil
}

// sendQueue reserves a call's responses until gRPC frees their buffers, which is long after
// the call has ended if the client does not read.
type sendQueue struct{ memory *reservation }

func newSendQueue(call *reservation) *sendQueue {
	q := &sendQueue{&reservation{parent: call.parent}}
	runtime.AddCleanup(q, (*reservation).release, q.memory) // gRPC need not free the buffers of an aborted stream
	return q
}

func (q *sendQueue) add(encoded []byte) mem.Buffer {
	b := &queuedBuffer{SliceBuffer: encoded, queue: q}
	b.Ref()
	q.memory.add(int64(queuedBytes + b.Len()))
	return b
}

// queuedBuffer counts its references. A mem.BufferPool would not hear of small buffers.
type queuedBuffer struct {
	mem.SliceBuffer
	queue      *sendQueue
	references atomic.Int32
}

// Ref implements mem.Buffer.
func (b *queuedBuffer) Ref() { b.references.Add(1) }

// Free implements mem.Buffer.
func (b *queuedBuffer) Free() {
	if b.references.Add(-1) == 0 {
		b.queue.memory.add(-int64(queuedBytes + b.Len()))
		b.SliceBuffer = nil // gRPC keeps the list of a response's buffers until the last is sent
	}
}
