package gateway

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tagma-db/tagma/kv"
)

// How etcd's messages say what kv's operations say, in the order in which etcd checks
// them. What is checked in kv is not checked here.

func interval(key, end []byte) kv.Interval { return kv.Interval{Key: key, End: end} }

// knownEnums refuses numbers that their enum does not define, which protobuf lets through.
func knownEnums(values ...protoreflect.Enum) error {
	for _, v := range values {
		if v.Descriptor().Values().ByNumber(v.Number()) == nil {
			return status.Errorf(codes.InvalidArgument, "tagma: %d is not a valid %s", v.Number(), v.Descriptor().FullName())
		}
	}
	return nil
}

func rangeOp(r *pb.RangeRequest) (kv.Range, error) {
	op := kv.Range{
		Interval: interval(r.Key, r.RangeEnd), Revision: r.Revision, Limit: r.Limit,
		SortBy: kv.Target(r.SortTarget), Descending: r.SortOrder == pb.RangeRequest_DESCEND, KeysOnly: r.KeysOnly, CountOnly: r.CountOnly,
		MinMod: r.MinModRevision, MaxMod: r.MaxModRevision, MinCreate: r.MinCreateRevision, MaxCreate: r.MaxCreateRevision,
	}
	if len(r.Key) == 0 {
		return op, rpctypes.ErrGRPCEmptyKey
	}
	_, order := pb.RangeRequest_SortOrder_name[int32(r.SortOrder)]
	_, target := pb.RangeRequest_SortTarget_name[int32(r.SortTarget)]
	if !order || !target {
		return op, rpctypes.ErrGRPCInvalidSortOption
	}
	return op, nil
}

func putOp(r *pb.PutRequest) (kv.Put, error) {
	switch {
	case len(r.Key) == 0:
		return kv.Put{}, rpctypes.ErrGRPCEmptyKey
	case r.IgnoreValue && len(r.Value) != 0:
		return kv.Put{}, rpctypes.ErrGRPCValueProvided
	case r.IgnoreLease && r.Lease != 0:
		return kv.Put{}, rpctypes.ErrGRPCLeaseProvided
	}
	return kv.Put{Key: r.Key, Value: r.Value, Lease: r.Lease, PrevKV: r.PrevKv, IgnoreValue: r.IgnoreValue, IgnoreLease: r.IgnoreLease}, nil
}

func deleteOp(r *pb.DeleteRangeRequest) (kv.DeleteRange, error) {
	if len(r.Key) == 0 {
		return kv.DeleteRange{}, rpctypes.ErrGRPCEmptyKey
	}
	return kv.DeleteRange{Interval: interval(r.Key, r.RangeEnd), PrevKV: r.PrevKv}, nil
}

// txnOp converts a transaction that may have most entries in its longest list.
func txnOp(r *pb.TxnRequest, most int) (kv.Txn, error) {
	longest := max(len(r.Compare), len(r.Success), len(r.Failure))
	if longest > most {
		return kv.Txn{}, rpctypes.ErrGRPCTooManyOps
	}
	var op kv.Txn
	for _, c := range r.Compare {
		if len(c.Key) == 0 {
			return op, rpctypes.ErrGRPCEmptyKey
		}
		if err := knownEnums(c.Target, c.Result); err != nil {
			return op, err
		}
		op.Compares = append(op.Compares, compare(c))
	}
	for _, branch := range []struct {
		from []*pb.RequestOp
		to   *[]kv.Op
	}{{r.Success, &op.Then}, {r.Failure, &op.Else}} {
		for _, o := range branch.from {
			one, err := opOf(o, most-longest)
			if err != nil {
				return op, err
			}
			*branch.to = append(*branch.to, one)
		}
	}
	return op, nil
}

func opOf(o *pb.RequestOp, most int) (kv.Op, error) {
	switch {
	case o.GetRequestRange() != nil:
		return rangeOp(o.GetRequestRange())
	case o.GetRequestPut() != nil:
		return putOp(o.GetRequestPut())
	case o.GetRequestDeleteRange() != nil:
		return deleteOp(o.GetRequestDeleteRange())
	case o.GetRequestTxn() != nil:
		return txnOp(o.GetRequestTxn(), most)
	}
	return nil, rpctypes.ErrGRPCKeyNotFound
}

func compare(c *pb.Compare) kv.Compare {
	op := kv.Compare{Interval: interval(c.Key, c.RangeEnd), Relation: kv.Relation(c.Result)}
	switch c.Target {
	case pb.Compare_VERSION:
		op.Target, op.Number = kv.TargetVersion, c.GetVersion()
	case pb.Compare_CREATE:
		op.Target, op.Number = kv.TargetCreate, c.GetCreateRevision()
	case pb.Compare_MOD:
		op.Target, op.Number = kv.TargetMod, c.GetModRevision()
	case pb.Compare_LEASE:
		op.Target, op.Number = kv.TargetLease, c.GetLease()
	default:
		op.Target, op.Value = kv.TargetValue, c.GetValue()
	}
	return op
}

func pairOf(p *kv.KV) *mvccpb.KeyValue {
	if p == nil {
		return nil
	}
	return &mvccpb.KeyValue{Key: p.Key, Value: p.Value, CreateRevision: p.Create, ModRevision: p.Mod, Version: p.Version, Lease: p.Lease}
}

func pairsOf(list []kv.KV) []*mvccpb.KeyValue {
	if len(list) == 0 {
		return nil
	}
	out := make([]*mvccpb.KeyValue, len(list))
	for i := range list {
		out[i] = pairOf(&list[i])
	}
	return out
}

func rangeResponse(h *pb.ResponseHeader, r kv.RangeReply) *pb.RangeResponse {
	return &pb.RangeResponse{Header: h, Kvs: pairsOf(r.KVs), More: r.More, Count: r.Count}
}

// txnResponse converts an answer; within it, headers have a revision and nothing else.
// changed says whether an operation before it in the whole transaction has changed
// something, so that what follows sees the new revision.
func txnResponse(h *pb.ResponseHeader, r kv.TxnReply, before int64, changed *bool) *pb.TxnResponse {
	out := &pb.TxnResponse{Header: h, Succeeded: r.Succeeded}
	for _, reply := range r.Replies {
		out.Responses = append(out.Responses, responseOf(reply, before, changed))
	}
	return out
}

func responseOf(reply kv.Reply, before int64, changed *bool) *pb.ResponseOp {
	header := func() *pb.ResponseHeader {
		if *changed {
			return &pb.ResponseHeader{Revision: before + 1}
		}
		return &pb.ResponseHeader{Revision: before}
	}
	switch r := reply.(type) {
	case kv.PutReply:
		*changed = true
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponsePut{ResponsePut: &pb.PutResponse{Header: header(), PrevKv: pairOf(r.Prev)}}}
	case kv.DeleteReply:
		*changed = *changed || r.Deleted > 0
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: &pb.DeleteRangeResponse{
			Header: header(), Deleted: r.Deleted, PrevKvs: pairsOf(r.Prev)}}}
	case kv.RangeReply:
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: rangeResponse(header(), r)}}
	case kv.TxnReply:
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: txnResponse(&pb.ResponseHeader{}, r, before, changed)}}
	}
	return nil
}
