package clients

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// TestDifferences gives the same random requests to an etcd and to a Tagma cluster, and
// compares the answers, the errors, and in the end all events.
func TestDifferences(t *testing.T) {
	ops := amount("OPS", int(testenv.Runs(4000)))
	seed, _ := strconv.ParseUint(os.Getenv("SEED"), 10, 64)
	sides := []*grpc.ClientConn{dial(t, startEtcd(t)), dial(t, startTagma(t))}
	watched := make([]chan []*mvccpb.Event, 2)
	for i, conn := range sides {
		watched[i] = watchAll(t, conn)
	}
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 1)), revision: 1}
	for i := range ops {
		r := g.request()
		want, wantErr := call(t.Context(), sides[0], r)
		got, gotErr := call(t.Context(), sides[1], r)
		if message(wantErr) != message(gotErr) {
			t.Fatalf("request %d: %T %s\netcd says  %v\ntagma says %v", i, r, prototext.Format(r), wantErr, gotErr)
		}
		normal(r, want)
		normal(r, got)
		if wantErr == nil && !proto.Equal(want, got) {
			t.Fatalf("request %d: %T %s\netcd answers\n%s\ntagma answers\n%s", i, r, prototext.Format(r), prototext.Format(want), prototext.Format(got))
		}
		if wantErr == nil {
			g.learn(r, want)
		}
	}
	compareEvents(t, watched, g.revision)
	t.Logf("%d requests, revision %d", ops, g.revision)
}

// call has a request answered by the call that takes it.
func call(ctx context.Context, conn *grpc.ClientConn, r proto.Message) (proto.Message, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	store, lease := pb.NewKVClient(conn), pb.NewLeaseClient(conn)
	switch r := r.(type) {
	case inParts:
		return streamed(store.RangeStream(ctx, r.RangeRequest))
	case *pb.WatchCreateRequest:
		return past(ctx, conn, r)
	case *pb.LeaseKeepAliveRequest:
		stream, err := lease.LeaseKeepAlive(ctx)
		if err == nil {
			err = stream.Send(r)
		}
		if err != nil {
			return nil, err
		}
		return stream.Recv()
	case *pb.RangeRequest:
		return store.Range(ctx, r)
	case *pb.PutRequest:
		return store.Put(ctx, r)
	case *pb.DeleteRangeRequest:
		return store.DeleteRange(ctx, r)
	case *pb.TxnRequest:
		return store.Txn(ctx, r)
	case *pb.CompactionRequest:
		return store.Compact(ctx, r)
	case *pb.LeaseGrantRequest:
		return lease.LeaseGrant(ctx, r)
	case *pb.LeaseRevokeRequest:
		return lease.LeaseRevoke(ctx, r)
	case *pb.LeaseTimeToLiveRequest:
		return lease.LeaseTimeToLive(ctx, r)
	default:
		return lease.LeaseLeases(ctx, r.(*pb.LeaseLeasesRequest))
	}
}

// inParts is a range that is asked for as a stream.
type inParts struct{ *pb.RangeRequest }

// streamed puts the parts of a range together.
func streamed(stream grpc.ServerStreamingClient[pb.RangeStreamResponse], err error) (*pb.RangeResponse, error) {
	all := &pb.RangeResponse{}
	for err == nil {
		var part *pb.RangeStreamResponse
		if part, err = stream.Recv(); err == nil {
			proto.Merge(all, part.RangeResponse)
		}
	}
	if errors.Is(err, io.EOF) {
		return all, nil
	}
	return nil, err
}

// past is what a watcher is told of what has happened, all in one answer. It asks for progress
// until that comes: an etcd is silent while it reads old events.
func past(ctx context.Context, conn *grpc.ClientConn, r *pb.WatchCreateRequest) (*pb.WatchResponse, error) {
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	if err == nil {
		err = stream.Send(create(r))
	}
	if err != nil {
		return nil, err
	}
	ask := time.NewTicker(50 * time.Millisecond)
	defer ask.Stop()
	answers, failed := make(chan *pb.WatchResponse), make(chan error, 1)
	go func() {
		for {
			a, err := stream.Recv()
			if err != nil {
				failed <- err
				return
			}
			select {
			case answers <- a:
			case <-ctx.Done():
			}
		}
	}()
	all := &pb.WatchResponse{}
	for {
		select {
		case err := <-failed:
			return nil, err
		case <-ask.C:
			stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
		case a := <-answers:
			if a.WatchId == -1 && !a.Canceled {
				return all, nil
			}
			all.Events = append(all.Events, a.Events...)
			if a.Canceled {
				all.Canceled, all.CompactRevision, all.CancelReason = true, a.CompactRevision, a.CancelReason
				return all, nil
			}
		}
	}
}

func message(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// normal takes out of an answer what differs rightly: who answers, the seconds that a
// lease has left, and the order of what has none.
func normal(request, answer proto.Message) {
	if h, ok := answer.(interface{ GetHeader() *pb.ResponseHeader }); ok && h.GetHeader() != nil {
		h.GetHeader().ClusterId, h.GetHeader().MemberId, h.GetHeader().RaftTerm = 0, 0, 0
	}
	switch a := answer.(type) {
	case *pb.RangeResponse:
		if r, ok := request.(*pb.RangeRequest); ok {
			ordered(r, a)
		}
	case *pb.TxnResponse:
		if a == nil {
			return
		}
		r := request.(*pb.TxnRequest)
		branch := r.Success
		if !a.Succeeded {
			branch = r.Failure
		}
		for i, op := range branch {
			switch o := a.Responses[i].Response.(type) {
			case *pb.ResponseOp_ResponseRange:
				ordered(op.GetRequestRange(), o.ResponseRange)
			case *pb.ResponseOp_ResponseTxn:
				normal(op.GetRequestTxn(), o.ResponseTxn)
			}
		}
	case *pb.LeaseTimeToLiveResponse:
		if a != nil && a.TTL > 0 {
			a.TTL = 1
			slices.SortFunc(a.Keys, bytes.Compare)
		}
	case *pb.LeaseLeasesResponse:
		if a != nil {
			slices.SortFunc(a.Leases, func(x, y *pb.LeaseStatus) int { return cmp.Compare(x.ID, y.ID) })
		}
	}
}

// ordered puts pairs that may come in any order into that of their keys.
func ordered(r *pb.RangeRequest, a *pb.RangeResponse) {
	if a != nil && r.SortTarget != pb.RangeRequest_KEY {
		slices.SortFunc(a.Kvs, func(x, y *mvccpb.KeyValue) int { return cmp.Compare(string(x.Key), string(y.Key)) })
	}
}

// watchAll collects the events of all keys, a slice for each response.
func watchAll(t *testing.T, conn *grpc.ClientConn) chan []*mvccpb.Event {
	stream, err := pb.NewWatchClient(conn).Watch(t.Context())
	if err == nil {
		err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: true}}})
	}
	if err != nil {
		t.Fatal(err)
	}
	if created, err := stream.Recv(); err != nil || !created.Created {
		t.Fatalf("no watcher: %v, %v", created, err)
	}
	events := make(chan []*mvccpb.Event, 1<<20)
	go func() {
		defer close(events)
		for {
			r, err := stream.Recv()
			if err != nil {
				return
			}
			events <- r.Events
		}
	}()
	return events
}

// compareEvents reads both streams up to a revision.
func compareEvents(t *testing.T, watched []chan []*mvccpb.Event, last int64) {
	var all [2][]*mvccpb.Event
	for i, events := range watched {
		for reached := int64(1); reached < last; {
			select {
			case list, ok := <-events:
				if !ok {
					t.Fatalf("stream %d of events ended at revision %d", i, reached)
				}
				all[i] = append(all[i], list...)
				reached = list[len(list)-1].Kv.ModRevision
			case <-time.After(20 * time.Second):
				t.Fatalf("stream %d of events says nothing after revision %d of %d", i, reached, last)
			}
		}
	}
	for i := range min(len(all[0]), len(all[1])) {
		if !proto.Equal(all[0][i], all[1][i]) {
			t.Fatalf("event %d:\netcd  %s\ntagma %s", i, all[0][i], all[1][i])
		}
	}
	if len(all[0]) != len(all[1]) {
		t.Fatalf("%d events of etcd, %d of tagma", len(all[0]), len(all[1]))
	}
}
