package gateway

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/tagma-db/tagma/kv"
)

// longRange is a RangeResponse whose earlier pages are encoded as they arrive. The gateway
// then holds each byte once, and nothing that the garbage collector must trace. Protobuf
// merges messages that follow each other, so the caller sees a single one.
type longRange struct {
	pages [][]byte // in key order; the call's reservation bounds them
	rest  any      // the response, with the pairs of the last page
}

type longRangeKey struct{}

// handleLongRange is the outermost unary interceptor. It returns a *longRange if the call has encoded pages.
func handleLongRange(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (response any, err error) {
	if r, ok := request.(*pb.RangeRequest); !ok || len(r.RangeEnd) == 0 {
		return handle(ctx, request)
	}
	long := &longRange{}
	long.rest, err = handle(context.WithValue(ctx, longRangeKey{}, long), request)
	if len(long.pages) == 0 {
		return long.rest, err
	}
	return long, err
}

// longRangeOf returns the call's longRange, or nil if it has none.
func longRangeOf(ctx context.Context) *longRange {
	long, _ := ctx.Value(longRangeKey{}).(*longRange)
	return long
}

// add encodes a page.
func (l *longRange) add(pairs []kv.KV) error {
	if len(pairs) == 0 {
		return nil
	}
	encoded, err := proto.Marshal(&pb.RangeResponse{Kvs: pairsOf(pairs)})
	l.pages = append(l.pages, encoded)
	return err
}
