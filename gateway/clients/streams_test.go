package clients

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
)

func create(r *pb.WatchCreateRequest) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}
}

func cancelOf(id int64) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}}
}

// together makes one revision of all keys.
func together(value string, keys ...string) *pb.TxnRequest {
	r := &pb.TxnRequest{}
	for _, key := range keys {
		r.Success = append(r.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte(value)}}})
	}
	return r
}

// TestWatchStream says the same on a stream of an etcd and of a gateway, and compares each answer.
func TestWatchStream(t *testing.T) {
	progress := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
	large := strings.Repeat("v", 700_000)
	steps := []struct {
		ask     proto.Message // of the store, or on the stream
		answers int           // on the stream
	}{
		{progress, 0}, // of no watcher
		{create(&pb.WatchCreateRequest{WatchId: 7, Key: []byte("a"), StartRevision: 2}), 2},
		{create(&pb.WatchCreateRequest{WatchId: 7, Key: []byte("b")}), 1}, // the number is taken
		{create(&pb.WatchCreateRequest{Key: []byte("b"), RangeEnd: []byte("a")}), 1},
		{create(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: -1}), 1},
		{together("4", "a"), 1},
		{cancelOf(7), 1},
		{cancelOf(7), 0},
		{create(&pb.WatchCreateRequest{Key: []byte("large"), RangeEnd: []byte("m"), PrevKv: true, Fragment: true}), 1},
		{progress, 1},
		{together(large, "large/1", "large/2"), 1},
		{together(large, "large/1", "large/2"), 2}, // with what was there they are too much for one answer
		{cancelOf(0), 1},
		{&pb.CompactionRequest{Revision: 7}, 0},
		{create(&pb.WatchCreateRequest{Key: []byte("large/1"), StartRevision: 7, PrevKv: true}), 2}, // what was there is forgotten
		{create(&pb.WatchCreateRequest{Key: []byte("large/1"), StartRevision: 6}), 2},
	}
	var said [2][]*pb.WatchResponse
	for i, address := range []string{startEtcd(t), startTagma(t)} {
		conn := dial(t, address)
		// A stream that was already open might not know all of this history yet, and would replay it in parts.
		for _, history := range []*pb.TxnRequest{together("1", "a"), together("2", "a", "b"), together("3", "b")} {
			_, err := call(t.Context(), conn, history)
			check(t, err)
		}
		stream, err := pb.NewWatchClient(conn).Watch(t.Context())
		check(t, err)
		for _, s := range steps {
			if r, ok := s.ask.(*pb.WatchRequest); ok {
				check(t, stream.Send(r))
			} else {
				_, err := call(t.Context(), conn, s.ask)
				check(t, err)
			}
			for range s.answers {
				r, err := stream.Recv()
				check(t, err)
				normal(s.ask, r)
				said[i] = append(said[i], r)
			}
		}
	}
	for i, want := range said[0] {
		if got := said[1][i]; !proto.Equal(want, got) {
			t.Errorf("answer %d: etcd says\n%.500s\ntagma says\n%.500s", i, prototext.Format(want), prototext.Format(got))
		}
	}
}

// TestRangeStream: the parts of a streamed range make up what Range answers, at both.
func TestRangeStream(t *testing.T) {
	for _, address := range []string{startEtcd(t), startTagma(t)} {
		conn := dial(t, address)
		for range 3 { // some MiB: more than one part
			for _, keys := range [][]string{{"a", "b"}, {"c", "d"}, {"e", "f"}} {
				_, err := call(t.Context(), conn, together(strings.Repeat("v", 700_000), keys...))
				check(t, err)
			}
		}
		for _, r := range []*pb.RangeRequest{
			{Key: []byte("a"), RangeEnd: []byte("z")}, {Key: []byte("a"), RangeEnd: []byte("z"), Limit: 5}, {Key: []byte("a"), RangeEnd: []byte("z"), Revision: 3},
			{Key: []byte("a"), RangeEnd: []byte("z"), CountOnly: true}, {Key: []byte("a"), RangeEnd: []byte("z"), KeysOnly: true}, {Key: []byte("x")},
		} {
			want, err := pb.NewKVClient(conn).Range(t.Context(), r)
			check(t, err)
			stream, err := pb.NewKVClient(conn).RangeStream(t.Context(), r)
			check(t, err)
			got := &pb.RangeResponse{}
			for {
				part, err := stream.Recv()
				if errors.Is(err, io.EOF) {
					break
				}
				check(t, err)
				proto.Merge(got, part.RangeResponse)
			}
			if !proto.Equal(want, got) {
				t.Errorf("%v of %s: %d of %d pairs, more %v; want %d of %d, more %v", r, address, len(got.Kvs), got.Count, got.More, len(want.Kvs), want.Count, want.More)
			}
		}
	}
}

// TestProgressIsTold: a watcher that wants to know hears how far it is, with nothing to tell.
func TestProgressIsTold(t *testing.T) {
	conn := dial(t, startTagma(t))
	stream, err := pb.NewWatchClient(conn).Watch(t.Context())
	check(t, err)
	check(t, stream.Send(create(&pb.WatchCreateRequest{Key: []byte("a"), ProgressNotify: true})))
	_, err = stream.Recv()
	check(t, err)
	put, err := call(t.Context(), conn, together("1", "b"))
	check(t, err)
	r, err := stream.Recv() // within twenty seconds
	if check(t, err); len(r.Events) > 0 || r.Canceled || r.Header.Revision != put.(*pb.TxnResponse).Header.Revision {
		t.Errorf("told %v", r)
	}
}

// TestHealthAndReflection: what supervisors and grpcurl call.
func TestHealthAndReflection(t *testing.T) {
	conn := dial(t, startTagma(t))
	health, err := grpc_health_v1.NewHealthClient(conn).Check(t.Context(), &grpc_health_v1.HealthCheckRequest{})
	if check(t, err); health.Status != grpc_health_v1.HealthCheckResponse_SERVING {
		t.Errorf("it is %v", health.Status)
	}
	stream, err := grpc_reflection_v1.NewServerReflectionClient(conn).ServerReflectionInfo(t.Context(), grpc.WaitForReady(true))
	check(t, err)
	check(t, stream.Send(&grpc_reflection_v1.ServerReflectionRequest{MessageRequest: &grpc_reflection_v1.ServerReflectionRequest_ListServices{}}))
	r, err := stream.Recv()
	check(t, err)
	if !slices.ContainsFunc(r.GetListServicesResponse().GetService(), func(s *grpc_reflection_v1.ServiceResponse) bool { return s.Name == "etcdserverpb.KV" }) {
		t.Errorf("it names %v", r)
	}
}
