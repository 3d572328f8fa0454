package apps

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

// serveEtcd starts a gateway for a keyspace, and connects to it until the run is closed.
func (r *Run) serveEtcd(name, keyspace string) (*grpc.ClientConn, error) {
	g, err := r.serve(GatewayOptions{Name: name, Keyspace: keyspace})
	if err != nil {
		return nil, err
	}
	conn, err := grpc.NewClient("passthrough:///"+g.Address(), grpc.WithContextDialer(r.Dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err == nil {
		r.closers = append(r.closers, func() { _ = conn.Close() }) // it fails only the second time
	}
	return conn, err
}

// etcdAPI is etcd's gRPC API.
type etcdAPI struct {
	kv      pb.KVClient
	watches pb.WatchClient
}

func newEtcdAPI(conn *grpc.ClientConn) etcdAPI {
	return etcdAPI{pb.NewKVClient(conn), pb.NewWatchClient(conn)}
}

func (etcdAPI) String() string { return "the gateway" }

func (etcdAPI) outcome(err error) model.Outcome {
	switch {
	case err == nil:
		return model.Done
	case status.Code(err) == codes.Unavailable && !errors.Is(rpctypes.Error(err), rpctypes.ErrTimeout):
		return model.NotDone
	}
	return model.Unknown
}

func (a etcdAPI) write(ctx context.Context, value string, keys ...string) ([]kv.KV, int64, error) {
	var ops []*pb.RequestOp
	for _, key := range keys {
		if value == "" {
			ops = append(ops, &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key)}}})
		} else {
			ops = append(ops, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte(value)}}})
		}
	}
	ops = append(ops, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte(keys[0])}}})
	reply, err := a.kv.Txn(ctx, &pb.TxnRequest{Success: ops})
	if err != nil {
		return nil, 0, err
	}
	return pairsOf(reply.Responses[len(keys)].GetResponseRange().Kvs...), reply.Header.Revision, nil
}

func (a etcdAPI) read(ctx context.Context, prefix string) ([]kv.KV, int64, error) {
	keys := kv.Prefix([]byte(prefix))
	reply, err := a.kv.Range(ctx, &pb.RangeRequest{Key: keys.Key, RangeEnd: keys.End})
	if err != nil {
		return nil, 0, err
	}
	return pairsOf(reply.Kvs...), reply.Header.Revision, nil
}

// watch resumes after Unavailable, as etcd's clients do, and as the gateway expects of them.
func (a etcdAPI) watch(ctx context.Context, prefix string, from int64, yield func(client.Revision) error) error {
	for pause := time.Duration(0); ; {
		var refused error
		err := a.stream(ctx, prefix, from, func(r client.Revision) error {
			from, refused = r.Number+1, yield(r)
			return refused
		})
		pause = flow.Backoff(pause, 10*time.Millisecond, time.Second)
		if refused != nil || status.Code(err) != codes.Unavailable || !async.Sleep(ctx, pause) {
			return err
		}
	}
}

func (a etcdAPI) stream(ctx context.Context, prefix string, from int64, yield func(client.Revision) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := a.watches.Watch(ctx)
	if err != nil {
		return err
	}
	keys := kv.Prefix([]byte(prefix))
	create := &pb.WatchCreateRequest{Key: keys.Key, RangeEnd: keys.End, StartRevision: from}
	if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}); err != nil {
		return err
	}
	for {
		reply, err := stream.Recv()
		if err != nil {
			return err
		} else if reply.Canceled {
			return fmt.Errorf("the gateway has cancelled the watch: %s", reply.CancelReason)
		}
		for _, revision := range revisionsOf(reply.Events) {
			if err := yield(revision); err != nil {
				return err
			}
		}
	}
}

func revisionsOf(events []*mvccpb.Event) (list []client.Revision) {
	for _, e := range events {
		if len(list) == 0 || list[len(list)-1].Number != e.Kv.ModRevision {
			list = append(list, client.Revision{Number: e.Kv.ModRevision})
		}
		last := &list[len(list)-1]
		last.Events = append(last.Events, kv.Event{Deleted: e.Type == mvccpb.Event_DELETE, KV: pairsOf(e.Kv)[0]})
	}
	return list
}

func pairsOf(found ...*mvccpb.KeyValue) (pairs []kv.KV) {
	for _, p := range found {
		pairs = append(pairs, kv.KV{Key: p.Key, Value: p.Value, Create: p.CreateRevision, Mod: p.ModRevision, Version: p.Version, Lease: p.Lease})
	}
	return pairs
}
