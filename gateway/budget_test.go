package gateway

import (
	"context"
	"errors"
	"math"
	"net"
	"runtime"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// TestEmbeddedBudget runs a gateway without a Go memory limit. Unread responses
// and watchers count, and every byte is returned afterwards.
func TestEmbeddedBudget(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cluster := testcluster.New(kv.Machine{})
	defer cluster.Close()
	g, err := New(Options{Client: cluster.Client, MaxMemory: 8 << 20})
	must(err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	served := make(chan error, 1)
	go func() { served <- g.Serve(l) }()
	defer func() { g.Close(); must(<-served) }()
	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStaticStreamWindowSize(1<<16))
	must(err)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	collect := false
	await := func(least, most int64) {
		t.Helper()
		for poll := time.Tick(time.Millisecond); ; <-poll {
			if collect {
				runtime.GC()
			}
			if used := g.ports.budget.used.Load(); used >= least && used <= most {
				return
			} else if ctx.Err() != nil {
				t.Fatalf("%d bytes are reserved, want %d to %d", used, least, most)
			}
		}
	}
	store, get := pb.NewKVClient(conn), &pb.RangeRequest{Key: []byte("k")}
	_, err = store.Put(ctx, &pb.PutRequest{Key: get.Key, Value: make([]byte, 1<<20)})
	must(err)
	_, err = store.Range(ctx, get)
	must(err)
	await(connectionBytes, connectionBytes)

	unread, abandon := context.WithCancel(ctx)
	defer abandon()
	for range 4 {
		stream, err := conn.NewStream(unread, &grpc.StreamDesc{}, pb.KV_Range_FullMethodName)
		must(err)
		must(stream.SendMsg(get))
		_, err = stream.Header()
		must(err)
	}
	if _, err = store.Range(ctx, get); !errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) {
		t.Errorf("with 4 MiB of unread responses: %v", err)
	}
	abandon()
	collect = true // gRPC leaves a response to the garbage collector if its stream is aborted first
	await(connectionBytes, connectionBytes)
	collect = false

	watch, err := pb.NewWatchClient(conn).Watch(ctx)
	must(err)
	for range 10 { // the filters are dropped, and the key is kept
		create := &pb.WatchCreateRequest{Key: make([]byte, 8000), Filters: make([]pb.WatchCreateRequest_FilterType, 50_000)}
		must(watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
		_, err = watch.Recv()
		must(err)
	}
	await(connectionBytes+streamBytes+80_000, connectionBytes+streamBytes+90_000)
	must(conn.Close())
	await(0, 0)
}

func TestDefaultBudgetFitsTheCgroup(t *testing.T) {
	const none = math.MaxInt64
	for _, c := range []struct{ heap, cgroup, want int64 }{
		{none, none, 4 << 30}, {8 << 30, none, 8 << 30}, {none, 1 << 30, 512 << 20}, {768 << 20, 128 << 20, 64 << 20},
		{256 << 20, 1 << 30, 256 << 20}, {none, 20 << 20, 16 << 20},
	} {
		if got := defaultBudget(c.heap, c.cgroup); got != c.want {
			t.Errorf("with the limits %d and %d, the budget is %d, want %d", c.heap, c.cgroup, got, c.want)
		}
	}
}
