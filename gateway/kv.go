package gateway

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/kv"
)

type kvServer struct {
	pb.UnimplementedKVServer
	g *Gateway
}

func (s *kvServer) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	op, err := rangeOp(r)
	if err != nil {
		return nil, err
	}
	for restarts := 0; ; restarts++ {
		whole, err := s.gather(ctx, op, r.Serializable)
		if op.Revision > 0 || restarts == maxRestarts || !errors.Is(err, rpctypes.ErrGRPCCompacted) {
			return whole, err
		}
	}
}

// maxRestarts is how often a read of the present starts again because a compaction overtook it.
const maxRestarts = 4

func (s *kvServer) gather(ctx context.Context, op kv.Range, serializable bool) (*pb.RangeResponse, error) {
	var whole pb.RangeResponse
	long := restartLongRange(ctx)
	gathered := memory.NewHold(ctx) // until the response is encoded
	err := s.g.rangePages(ctx, op, serializable, func(h *pb.ResponseHeader, page kv.RangeReply) error {
		whole.Header, whole.Count, whole.More = h, whole.Count+page.Count, page.More
		if long != nil && len(page.Rest) > 0 {
			if err := gathered.Add(pairsBytes(page.KVs, encodedPairBytes)); err != nil {
				return err
			}
			return long.add(page.KVs)
		}
		if err := gathered.Add(pairsBytes(page.KVs, decodedPairBytes) + pairsBytes(page.KVs, encodedPairBytes)); err != nil {
			return err
		}
		whole.Kvs = append(whole.Kvs, pairsOf(page.KVs)...)
		return nil
	})
	if err != nil {
		gathered.Release()
		return nil, err
	}
	return &whole, nil
}

// RangeStream sends a range in parts; header, more and count stand in the last.
func (s *kvServer) RangeStream(r *pb.RangeRequest, stream grpc.ServerStreamingServer[pb.RangeStreamResponse]) error {
	op, err := rangeOp(r)
	if err != nil {
		return err
	}
	var last *pb.RangeResponse
	held, lastBytes := memory.NewHold(stream.Context()), 0
	err = s.g.rangePages(stream.Context(), op, r.Serializable, func(h *pb.ResponseHeader, page kv.RangeReply) error {
		bytes := pairsBytes(page.KVs, decodedPairBytes)
		if err := held.Set(lastBytes + bytes); err != nil {
			return err
		}
		next := rangeResponse(h, page)
		if last != nil {
			next.Count += last.Count
			if err := stream.Send(&pb.RangeStreamResponse{RangeResponse: &pb.RangeResponse{Kvs: last.Kvs}}); err != nil {
				return err
			}
		}
		last, lastBytes = next, bytes
		return nil
	})
	if err != nil {
		return err
	}
	return stream.Send(&pb.RangeStreamResponse{RangeResponse: last})
}

// pages reads a range for the user of a call, all at one revision.
func (g *Gateway) pages(ctx context.Context, op kv.Range, yield func(*pb.ResponseHeader, kv.RangeReply) error) error {
	c, told := g.caller(ctx)
	p := page{counts: &g.counts, op: op, yield: func(part kv.RangeReply, revision int64) error { return yield(g.at(revision), part) }}
	return told(p.done(c.Pages(ctx, p.read(), p.part)))
}

func (s *kvServer) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	op, err := putOp(r)
	if err != nil {
		return nil, err
	}
	reply, header, err := execute[kv.PutReply](ctx, s.g, op)
	if err != nil {
		return nil, err
	}
	return &pb.PutResponse{Header: header, PrevKv: pairOf(reply.Prev)}, nil
}

func (s *kvServer) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	op, err := deleteOp(r)
	if err != nil {
		return nil, err
	}
	reply, header, err := execute[kv.DeleteReply](ctx, s.g, op)
	if err != nil {
		return nil, err
	}
	return &pb.DeleteRangeResponse{Header: header, Deleted: reply.Deleted, PrevKvs: pairsOf(reply.Prev)}, nil
}

func (s *kvServer) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	op, err := txnOp(r, kv.TxnOpsCeiling)
	if err != nil {
		return nil, err
	}
	reply, header, err := execute[kv.TxnReply](ctx, s.g, op)
	if err != nil {
		return nil, err
	}
	before, changed := header.Revision, false
	if kv.Changed(reply) {
		before--
	}
	return txnResponse(header, reply, before, &changed), nil
}

// Compact lets who watches here know first what is to be forgotten: as with etcd, those that
// are up to date miss nothing.
func (s *kvServer) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	if _, now, err := execute[kv.AccessReply](ctx, s.g, kv.Access{Do: kv.AccessStatus}); err == nil && r.Revision <= now.Revision {
		s.g.users.know(ctx, r.Revision)
	}
	_, header, err := execute[kv.CompactReply](ctx, s.g, kv.Compact{Revision: r.Revision})
	if err == nil && r.Physical {
		err = s.g.reclaim(ctx, (*client.Client).AwaitCompaction)
	}
	if err != nil {
		return nil, err
	}
	return &pb.CompactionResponse{Header: header}, nil
}
