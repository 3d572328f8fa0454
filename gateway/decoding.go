package gateway

import (
	"context"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/tagma-db/tagma/gateway/internal/footprint"
	"github.com/tagma-db/tagma/internal/base/memory"
)

// inbound is a message that meteredCodec decodes only after it has reserved its footprint.
type inbound struct {
	message proto.Message
	held    memory.Hold
	answer  bool // it comes from this process, and will be encoded as JSON

	length  int   // of the encoding
	refusal error // why it was not decoded; gRPC would report a codec's error as Internal
}

func newInbound(ctx context.Context, message any) *inbound {
	return &inbound{message: message.(proto.Message), held: memory.NewHold(ctx)}
}

// receive gets the message through one of gRPC's functions, which calls the codec.
func (in *inbound) receive(recv func(any) error) error {
	if err := recv(in); err != nil {
		return err
	}
	return in.refusal
}

// joinBuffers holds messages that span frames. gRPC's own pool has no size between 32 KiB and 1 MiB.
var joinBuffers = mem.NewTieredBufferPool(4<<10, 16<<10, 32<<10, 64<<10, 128<<10, 256<<10, 512<<10, 1<<20, 2<<20, 4<<20)

// decode returns an error only for a malformed message.
func (in *inbound) decode(data mem.BufferSlice) error {
	in.length = data.Len()
	if in.refusal = in.held.Set(in.length); in.refusal != nil {
		return nil
	}
	joined := data.MaterializeToBuffer(joinBuffers)
	defer joined.Free()
	if in.refusal = in.reserve(joined.ReadOnlyData()); in.refusal != nil {
		return nil
	}
	return proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(joined.ReadOnlyData(), in.message)
}

func (in *inbound) reserve(encoded []byte) error {
	of := in.message.ProtoReflect().Descriptor()
	if in.answer {
		if len(encoded) <= smallAnswer {
			return nil
		}
		text := 2 * int64(len(encoded)) // base64, in a buffer that grows
		return in.held.Set(int(min(text+footprint.Proto(encoded, of, math.MaxInt).Bytes, math.MaxInt)))
	}
	if size := footprint.Proto(encoded, of, footprint.MaxBytes); !size.Excessive() {
		return in.held.Set(int(size.Bytes))
	} else if _, txn := in.message.(*pb.TxnRequest); txn {
		return rpctypes.ErrGRPCTooManyOps
	}
	return rpctypes.ErrGRPCRequestTooLarge
}

// refuseCompression answers as gRPC does without a decompressor. A program that embeds the
// gateway may have linked one, which would expand messages before they can be measured.
func refuseCompression(ctx context.Context) error {
	if s, ok := grpc.ServerTransportStreamFromContext(ctx).(interface{ RecvCompress() string }); ok {
		if name := s.RecvCompress(); name != "" && name != encoding.Identity {
			return status.Errorf(codes.Unimplemented, "tagma: grpc-encoding %q is not supported; turn off the client's compression", name)
		}
	}
	return nil
}
