package gateway

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strconv"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
)

// jsonWindow is the bytes of responses that may wait for a JSON stream; gRPC allows no less.
const jsonWindow = 64 << 10

// etcdJSON is the encoding of the calls under /v3/.
var etcdJSON = &runtime.HTTPBodyMarshaler{Marshaler: &runtime.JSONPb{
	MarshalOptions:   protojson.MarshalOptions{UseProtoNames: true},
	UnmarshalOptions: protojson.UnmarshalOptions{DiscardUnknown: true},
}}

// streamLimit is the calls at once over one connection. All JSON calls share one, which the
// watches that the budget allows must not fill.
func streamLimit(b *budget) uint32 { return uint32(min(max(b.limit/watchingBytes, maxStreams), 1<<30)) }

// dialSelf opens the connection that carries JSON calls to the gRPC server. Each response
// counts against its HTTP request before it is decoded.
func (g *Gateway) dialSelf() (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///gateway", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<31-1), grpc.ForceCodecV2(newMeteredCodec()), grpc.CallContentSubtype("proto")),
		grpc.WithStaticStreamWindowSize(jsonWindow), grpc.WithStaticConnWindowSize(64*window),
		grpc.WithUnaryInterceptor(meterJSONCall), grpc.WithStreamInterceptor(meterJSONStream),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return g.ports.dial() }))
}

// callerKey is the metadata by which a JSON call names its HTTP connection to the gRPC server.
const callerKey = "tagma-caller"

// nameCaller adds callerKey, which is valid until the HTTP request has ended.
func nameCaller(ctx context.Context) context.Context {
	c := connectionOf(ctx)
	name := strconv.FormatUint(c.table.jsonCalls.Add(1), 10)
	c.table.jsonCallers.Store(name, c)
	context.AfterFunc(ctx, func() { c.table.jsonCallers.Delete(name) })
	return metadata.AppendToOutgoingContext(ctx, callerKey, name)
}

// payerOf returns the connection against which a call counts, so that one HTTP client cannot have the calls of all others ended.
func payerOf(ctx context.Context) *connection {
	c := connectionOf(ctx)
	if c.host != inProcess {
		return c
	}
	names := metadata.ValueFromIncomingContext(ctx, callerKey) // all but the last come from the client
	if caller, ok := c.table.jsonCallers.Load(names[len(names)-1]); ok {
		return caller.(*connection)
	}
	return c
}

var errAnswerLost = status.Errorf(codes.DataLoss, "tagma: the call was executed, but its answer is lost because %v; do not repeat a write", memoryLimit)

func meterJSONCall(ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	in := newInbound(ctx, response)
	in.answer = true
	err := in.receive(func(in any) error { return invoke(nameCaller(ctx), method, request, in, conn, options...) })
	if errors.Is(err, errNoMemory) && mayHaveWritten(response) {
		return errAnswerLost
	}
	return err
}

// mayHaveWritten is false for the long responses of calls that only read.
func mayHaveWritten(response any) bool {
	switch response.(type) {
	case *pb.RangeResponse, *pb.LeaseTimeToLiveResponse, *pb.LeaseLeasesResponse:
		return false
	}
	return true
}

func meterJSONStream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
	if openEnded(method) {
		if err := connectionOf(ctx).admitWatch(jsonWindow); err != nil {
			return nil, err
		}
	}
	if err := reserve(ctx, jsonWindow); err != nil {
		return nil, err
	}
	stream, err := open(nameCaller(ctx), desc, conn, method, options...)
	if err != nil {
		return nil, err
	}
	return &jsonStream{ClientStream: stream, ctx: ctx}, nil
}

type jsonStream struct {
	grpc.ClientStream
	ctx      context.Context
	response *inbound // the latest
}

// RecvMsg implements grpc.ClientStream. The previous response has been written by then.
func (s *jsonStream) RecvMsg(m any) error {
	if s.response != nil {
		s.response.held.Release()
	}
	s.response = newInbound(s.ctx, m)
	s.response.answer = true
	err := s.response.receive(s.ClientStream.RecvMsg)
	if cause := context.Cause(s.ctx); errors.Is(cause, errNoMemory) || errors.Is(cause, errExcessive) { // see streamedBody
		return cause
	}
	return err
}

// tellJSONError also names the limit that a call has met, here or in the gRPC server.
func tellJSONError(ctx context.Context, mux *runtime.ServeMux, form runtime.Marshaler, w http.ResponseWriter, r *http.Request, err error) {
	if from, _ := runtime.ServerMetadataFromContext(ctx); len(from.TrailerMD[limitKey]) > 0 {
		w.Header().Set(limitKey, from.TrailerMD[limitKey][0])
	} else if errors.Is(err, errNoMemory) {
		w.Header().Set(limitKey, memoryLimit.String())
	}
	runtime.DefaultHTTPErrorHandler(ctx, mux, form, w, r, err)
}
