package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/base/txnparts"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// metered is a gateway with a budget of 32 MiB, whose keys k0 to k3 have 1 MiB each.
type metered struct {
	*testing.T
	g       *Gateway
	address string
	conn    *grpc.ClientConn
}

func TestMetering(t *testing.T) {
	cluster := testcluster.New(kv.Machine{})
	defer cluster.Close()
	for i := range 4 {
		_, _, err := cluster.Client.Put(t.Context(), kv.Put{Key: fmt.Append(nil, "k", i), Value: make([]byte, 1<<20)})
		must(t, err)
	}
	for name, check := range map[string]func(metered){
		"elements": metered.elements, "json": metered.json, "waiting": metered.waitingRequest, "gzip": metered.compression,
		"headers": metered.headers, "answers": metered.answers, "queue": metered.smallResponses,
		"streams": metered.streamsThatAreRead, "failures": metered.failedCalls, "payer": metered.payer, "snapshot": metered.slowSnapshot, "scrapes": metered.blockedScrapes,
	} {
		t.Run(name, func(t *testing.T) { check(serveMetered(t, cluster.Client)) })
	}
}

func serveMetered(t *testing.T, c *client.Client) metered {
	return serveMeteredWith(t, Options{Client: c, MaxMemory: 32 << 20})
}

func serveMeteredWith(t *testing.T, o Options) metered {
	g, err := New(o)
	must(t, err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var serving sync.WaitGroup
	serving.Go(func() { _ = g.Serve(l) })
	t.Cleanup(serving.Wait)
	t.Cleanup(g.Close)
	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStaticStreamWindowSize(1<<16))
	must(t, err)
	t.Cleanup(func() { must(t, conn.Close()) })
	return metered{t, g, l.Addr().String(), conn}
}

func (m metered) awaitReserved(least, most int64) {
	m.Helper()
	testcluster.Await(m, func() error {
		if used := m.g.ports.budget.used.Load(); used < least || used > most {
			return fmt.Errorf("%d bytes are reserved, want %d to %d", used, least, most)
		}
		return nil
	})
}

// watch opens a stream and sends requests on it.
func (m metered) watch(creates ...*pb.WatchCreateRequest) pb.Watch_WatchClient {
	stream, err := pb.NewWatchClient(m.conn).Watch(m.Context())
	must(m, err)
	for _, create := range creates {
		must(m, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
	}
	return stream
}

func filters(count int) *pb.WatchCreateRequest {
	return &pb.WatchCreateRequest{Key: []byte("quiet"), Filters: make([]pb.WatchCreateRequest_FilterType, count)}
}

func (m metered) elements() {
	for count, want := range map[int]error{100: rpctypes.ErrGRPCEmptyKey, 100_000: rpctypes.ErrGRPCRequestTooManyRequests, 500_000: rpctypes.ErrGRPCTooManyOps} {
		var trailer metadata.MD
		_, err := pb.NewKVClient(m.conn).Txn(m.Context(), &pb.TxnRequest{Compare: slices.Repeat([]*pb.Compare{{}}, count)}, grpc.Trailer(&trailer))
		if !errors.Is(err, want) || (status.Code(err) == codes.ResourceExhausted) != (len(trailer[limitKey]) == 1) {
			m.Errorf("%d comparisons: %v, %v", count, err, trailer)
		}
	}
	deep := &pb.RangeRequest{Key: []byte("a")}
	deep.ProtoReflect().SetUnknown([]byte(strings.Repeat("\x7b", 5000) + strings.Repeat("\x7c", 5000)))
	if _, err := pb.NewKVClient(m.conn).Range(m.Context(), deep); !errors.Is(err, rpctypes.ErrGRPCRequestTooLarge) {
		m.Errorf("nested unknown fields: %v", err)
	}
	if _, err := m.watch(filters(3 << 20)).Recv(); !errors.Is(err, memoryLimit.errorFor("Watch")) {
		m.Errorf("a watcher with millions of filters: %v", err)
	}
	m.awaitReserved(connectionBytes, connectionBytes)
}

func (m metered) json() {
	for path, full := range map[string]int{"/v3/kv/txn": 429, "/v3/watch": 429, "/v1/txn": 503} {
		request := "POST http://" + m.address + path
		expectHTTP(m.T, request, `{"compare":[`+strings.Repeat("{},", 100_000)+`{}]}`, full)
		expectHTTP(m.T, request, `{"compare":[`+strings.Repeat("{},", 500_000)+`{}]}`, 400, "too many elements")
		expectHTTP(m.T, request, strings.Repeat(`{"a":`, 5000), 400, "nested too deeply")
	}
	answer, err := io.ReadAll(m.sendRaw("POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n200\r\n" + strings.Repeat("[", 512) + "\r\n0\r\n\r\n"))
	if !strings.Contains(string(answer), "nested too deeply") {
		m.Errorf("a stream of unknown length: %s, %v", answer, err)
	}
}

func (m metered) sendRaw(text string) net.Conn {
	c, err := net.Dial("tcp", m.address)
	must(m, err)
	m.Cleanup(func() { _ = c.Close() })
	_, err = io.WriteString(c, text)
	must(m, err)
	return c
}

// waitingRequest sends a large request on a stream whose handler waits for the client to read.
func (m metered) waitingRequest() {
	const count = 800_000
	stream := m.watch(&pb.WatchCreateRequest{Key: []byte("k0"), StartRevision: 1})
	m.awaitReserved(1<<20, 4<<20)
	must(m, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: filters(count)}}))
	m.awaitReserved(4<<20+4*count, 16<<20)
	_, err := m.watch(filters(1)).Recv()
	must(m, err)
	m.awaitReserved(4<<20+4*count, 16<<20) // it is still reserved
	for range 3 {
		_, err := stream.Recv()
		must(m, err)
	}
	m.awaitReserved(connectionBytes+2*streamBytes, connectionBytes+3*streamBytes)
}

// smallResponses leaves thousands of responses unread, of about 30 bytes each.
func (m metered) smallResponses() {
	stream, err := pb.NewLeaseClient(m.conn).LeaseKeepAlive(m.Context())
	must(m, err)
	const count = 3500 // more than the client's window takes, and fewer than block the handler
	for range count {
		must(m, stream.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
	}
	must(m, stream.CloseSend())
	m.awaitReserved(1000*queuedBytes, count*queuedBytes)
	for range count {
		_, err := stream.Recv()
		must(m, err)
	}
	m.awaitReserved(connectionBytes, connectionBytes)
}

func (m metered) compression() {
	for _, method := range []string{pb.Watch_Watch_FullMethodName, pb.KV_Range_FullMethodName} {
		request := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: filters(1 << 20)}}
		stream, err := m.conn.NewStream(m.Context(), &grpc.StreamDesc{ServerStreams: true}, method, grpc.UseCompressor(gzip.Name))
		must(m, err)
		must(m, stream.SendMsg(request))
		if err := stream.RecvMsg(&pb.WatchResponse{}); status.Code(err) != codes.Unimplemented {
			m.Fatalf("%s: %v", method, err)
		}
	}
	m.awaitReserved(connectionBytes, connectionBytes)
}

func (m metered) headers() {
	unfinished := m.sendRaw("GET /version HTTP/1.1\r\nHost: localhost\r\n" + strings.Repeat("a:\r\n", 10_000))
	m.awaitReserved(1<<20, 8<<20)
	_, _ = io.WriteString(unfinished, "\r\n") // on a slow machine, the header has timed out
	m.awaitReserved(0, connectionBytes)

	m.g.ports.budget.add(28 << 20)
	refusal, _ := io.ReadAll(m.sendRaw("GET /version HTTP/1.1\r\n" + strings.Repeat("a:\r\n", 900))) // a reset may follow it
	m.g.ports.budget.add(-28 << 20)
	if !strings.Contains(string(refusal), "--max-memory") {
		m.Errorf("a long header without room: %q", refusal)
	}

	repeated := metadata.MD{"a-bin": slices.Repeat([]string{strings.Repeat("v", 2000)}, 20)} // sent once
	ctx, cancel := context.WithCancel(metadata.NewOutgoingContext(m.Context(), repeated))
	defer cancel()
	_, err := pb.NewWatchClient(m.conn).Watch(ctx)
	must(m, err)
	m.awaitReserved(2*connectionBytes+streamBytes+40_000, 1<<20)
	cancel()
	m.awaitReserved(connectionBytes, 2*connectionBytes)
}

// noRoom refuses every reservation.
type noRoom struct{}

func (noRoom) Reserve(int) error { return errNoMemory }

func (m metered) answers() {
	all := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}}}
	_, err := pb.NewKVClient(m.conn).Txn(m.Context(), &pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{all}, 16)})
	if !errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) {
		m.Errorf("reading twice the budget: %v", err)
	}
	read := `{"request_range":{"key":"aw==","range_end":"bA=="}},`
	expectHTTP(m.T, "POST http://"+m.address+"/v3/kv/txn", `{"success":[`+read+read+`{"request_put":{"key":"YQ=="}}]}`, 500, "was executed", "--max-memory")

	full := memory.WithMeter(m.Context(), noRoom{})
	err = m.g.o.Client.Pages(full, kv.Range{Interval: kv.Prefix([]byte("k")), Descending: true}, func(kv.RangeReply, int64) error { return nil })
	if !errors.Is(err, errNoMemory) {
		m.Errorf("sorting without room: %v", err)
	}
}

func TestStreamGetsBackOnlyWhatItWasCharged(t *testing.T) {
	b := newBudget(1 << 20)
	m := newStreamMeter(&reservation{parent: b}, &reservation{parent: &b.buffered})
	m.received(append(make([]byte, clientPrefaceSize), "\x00\x00\x00\x01\x04\x00\x00\x00\x01\x00\x00\x02\x00\x00\x00\x00\x00\x01ab"...))
	m.consumed(1, 1<<20)
	open := b.used.Load()
	m.closeStream(1)
	m.consumed(1, 2)
	if open != streamBytes || b.used.Load() != 0 {
		t.Errorf("%d bytes are reserved for the open stream, and %d afterwards", open, b.used.Load())
	}
}

func TestReadsOfATransactionAreReservedFirst(t *testing.T) {
	var txn txnparts.Txn
	for range 3 {
		must(t, errors.Join(txn.Then(txnparts.Store{}, kv.Range{}), txn.Else(txnparts.Store{Table: "t"}, kv.Range{}), txn.Then(txnparts.Store{Table: "u"}, kv.Put{})))
	}
	synctest.Test(t, func(t *testing.T) {
		table := newConnectionTable(Options{MaxMemory: 48 << 20})
		ctx, call := reserveForCall(withConnection(t.Context(), enterPipe(table, "a")))
		q := newReadQuota(table.budget)
		must(t, q.run(ctx, longReplies(&txn), func() error {
			if call.size() != 4*kv.MaxPayload {
				t.Errorf("%d bytes are reserved for reads from a keyspace and three shards", call.size())
			}
			if err := q.run(ctx, 3, func() error { return nil }); !errors.Is(err, errNoMemory) {
				t.Errorf("a transaction beyond the quota: %v", err)
			}
			return q.run(ctx, 2, func() error { return nil })
		}))
		free := q.narrow.tokens.TryAcquire(int64(q.narrow.size)) && q.wide.tokens.TryAcquire(int64(q.wide.size))
		if call.size() != 0 || !free {
			t.Errorf("%d bytes stay reserved; all replies are free: %t", call.size(), free)
		}
	})
}
