package gateway

import (
	"context"
	"path"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/tagma-db/tagma/internal/base/monitorhttp"
)

// LogSlowCalls sets the duration from which Options.Log gets a call as slow, or the default of 2 s for 0. It applies to
// all gateways of a [Set], and to DynamoDB's API. Calls that wait by design, such as watches and locks, are never slow.
func (g *Gateway) LogSlowCalls(threshold time.Duration) { g.process.slow.SetThreshold(threshold) }

// keyRange is a request of etcd's API that has a key or a range.
type keyRange interface {
	GetKey() []byte
	GetRangeEnd() []byte
}

func (g *Gateway) logSlowUnary(ctx context.Context, request any, call *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	began := time.Now()
	response, err := handle(ctx, request)
	method := path.Base(call.FullMethod)
	if method == "Lock" || method == "Campaign" {
		return response, err
	}
	g.process.slow.Ended(time.Since(began), func() monitorhttp.SlowCall {
		c := g.slowCall(ctx, method)
		switch r := request.(type) {
		case keyRange:
			c.Key, c.RangeEnd = r.GetKey(), r.GetRangeEnd()
		case *pb.PutRequest:
			c.Key = r.Key
		case *pb.TxnRequest:
			c.Key, c.RangeEnd = keysOfTxn(r)
		}
		return c
	})
	return response, err
}

func (g *Gateway) logSlowRangeStream(ctx context.Context, r *pb.RangeRequest, began time.Time) {
	g.process.slow.Ended(time.Since(began), func() monitorhttp.SlowCall {
		c := g.slowCall(ctx, "RangeStream")
		c.Key, c.RangeEnd = r.Key, r.RangeEnd
		return c
	})
}

// logIfSlow takes the pattern of the request's route, because the path can be of any length.
func (x *v1) logIfSlow(pattern string, began time.Time) {
	if strings.HasSuffix(pattern, "/watch") {
		return
	}
	x.g.process.slow.Ended(time.Since(began), func() monitorhttp.SlowCall {
		c := x.g.slowCall(x.r.Context(), strings.TrimSuffix(pattern, "/{key...}"))
		c.Table, c.Key = x.r.URL.Query().Get("table"), []byte(x.r.PathValue("key"))
		if strings.HasSuffix(pattern, "/range") {
			keys, _ := x.keys() // empty if they are wrong
			c.Key, c.RangeEnd = keys.Key, keys.End
		}
		return c
	})
}

func (g *Gateway) slowCall(ctx context.Context, operation string) monitorhttp.SlowCall {
	who, _ := g.users.local(ctx) // anonymous if the token is invalid
	return monitorhttp.SlowCall{Address: hostOf(ctx), User: who.user, Operation: operation, Keyspace: g.o.Client.ControlPlane().KeyspaceName()}
}

// keysOfTxn returns the first range on a transaction's outermost level, or else the first key.
func keysOfTxn(r *pb.TxnRequest) (key, end []byte) {
	offer := func(k, e []byte) {
		if len(end) > 0 {
			return
		}
		if len(key) == 0 || len(e) > 0 {
			key, end = k, e
		}
	}
	for _, c := range r.Compare {
		offer(c.GetKey(), c.GetRangeEnd())
	}
	for _, op := range slices.Concat(r.Success, r.Failure) {
		offer(op.GetRequestRange().GetKey(), op.GetRequestRange().GetRangeEnd())
		offer(op.GetRequestDeleteRange().GetKey(), op.GetRequestDeleteRange().GetRangeEnd())
		offer(op.GetRequestPut().GetKey(), nil)
	}
	return key, end
}
