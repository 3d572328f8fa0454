package clients

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/mem"
	reflection "google.golang.org/grpc/reflection/grpc_reflection_v1"
	_ "google.golang.org/grpc/reflection/grpc_reflection_v1alpha" // for its descriptor
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// limited is a gateway process with --max-memory 256MiB.
type limited struct {
	heavyServer
	pid int
}

// TestResidentMemory sends every call of every API its most expensive requests, and leaves
// long answers and streams unread. The gateway must stay under 512 MiB, and keep serving.
func TestResidentMemory(t *testing.T) {
	t.Setenv("GOGC", "")
	t.Setenv("GOMEMLIMIT", "")
	g := &limited{heavyServer: heavyServer{name: "tagma", dir: filepath.Join(t.TempDir(), "demo")}}
	startTagmaIn(t, g.dir, "--nodes", "1", "--set", "max-txn-ops=10000", "--set", "max-request-bytes=3200KiB")
	g.address, g.pid = startGateway(t, g.dir, "--max-memory", "256MiB", "--timeout", "2m")
	g.Client = g.connect(t)
	methods := g.methods(t)
	t.Run("requests", func(t *testing.T) {
		for _, method := range methods {
			g.step(t, string(method.FullName()), func(t *testing.T) { g.expensiveRequests(t, method) })
		}
		g.step(t, "v1", g.expensiveV1Requests)
		g.step(t, "headers", g.unfinishedHeaders)
	})
	t.Run("unread", func(t *testing.T) { g.unreadAnswers(t, methods) })
	g.step(t, "ordinary", g.ordinaryRequests)
}

// step runs a subtest, waits until the gateway serves again, and checks its peak.
func (g *limited) step(t *testing.T, name string, run func(*testing.T)) {
	t.Run(name, func(t *testing.T) {
		t.Cleanup(func() { // after the subtest has closed its connections
			testcluster.Await(t, func() error {
				_, err := g.Get(context.Background(), "absent")
				return err
			})
			most := peak(t, g.pid)
			t.Logf("peak: %d MiB", most)
			_ = os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", g.pid), []byte("5"), 0) // if this reset fails, later steps repeat the peak
			if most >= 512 {
				t.Error("the gateway has exceeded 512 MiB")
			}
		})
		run(t)
	})
}

// methods asks the gateway for its services.
func (g *limited) methods(t *testing.T) (all []protoreflect.MethodDescriptor) {
	stream, err := reflection.NewServerReflectionClient(g.ActiveConnection()).ServerReflectionInfo(t.Context())
	check(t, err)
	check(t, stream.Send(&reflection.ServerReflectionRequest{MessageRequest: &reflection.ServerReflectionRequest_ListServices{}}))
	list, err := stream.Recv()
	check(t, errors.Join(err, stream.CloseSend()))
	for _, service := range list.GetListServicesResponse().Service {
		found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service.Name))
		check(t, err)
		methods := found.(protoreflect.ServiceDescriptor).Methods()
		for i := range methods.Len() {
			all = append(all, methods.Get(i))
		}
	}
	return all
}

// jsonRoute is the path of a method under /v3/, if it has one.
func jsonRoute(m protoreflect.MethodDescriptor) string {
	return proto.GetExtension(m.Options(), annotations.E_Http).(*annotations.HttpRule).GetPost()
}

// rawCodec sends bytes as they are, and drops what it receives.
type rawCodec struct{}

func (rawCodec) Name() string                         { return "proto" }
func (rawCodec) Unmarshal(mem.BufferSlice, any) error { return nil }
func (rawCodec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(v.([]byte))}, nil
}

// connections have a small window, so what they do not read stays in the gateway.
func (g *limited) connections(t *testing.T, count int) (all []*grpc.ClientConn) {
	for range count {
		conn, err := grpc.NewClient(g.address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStaticStreamWindowSize(1<<16),
			grpc.WithDefaultCallOptions(grpc.ForceCodecV2(rawCodec{}), grpc.MaxCallRecvMsgSize(1<<30)))
		check(t, err)
		t.Cleanup(func() { check(t, conn.Close()) })
		all = append(all, conn)
	}
	return all
}

func beginCall(ctx context.Context, conn *grpc.ClientConn, m protoreflect.MethodDescriptor, requests ...[]byte) (grpc.ClientStream, error) {
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: m.IsStreamingClient(), ServerStreams: true}, fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name()))
	if err == nil {
		go func() {
			for _, request := range requests {
				_ = stream.SendMsg(request) // receiving reports the failure
			}
		}()
	}
	return stream, err
}

// burst makes calls at once, and reports the first that fails.
func burst(t *testing.T, name string, count int, call func(ctx context.Context, i int) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	var calls sync.WaitGroup
	var first sync.Once
	for i := range count {
		calls.Go(func() {
			if err := call(ctx, i); err != nil {
				first.Do(func() { t.Errorf("%s: %.300v", name, err) })
			}
		})
	}
	calls.Wait()
}

// unlessRefusal passes on the errors that leave a call's outcome open, such as a closed connection.
func unlessRefusal(err error) error {
	vague := []codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Internal}
	if slices.Contains(vague, grpcstatus.Code(err)) && !strings.Contains(err.Error(), "--max-memory") {
		return err
	}
	return nil
}

// ask requires a success, whose body it leaves unread, or a refusal with a reason.
func (g *limited) ask(ctx context.Context, request, body string) error {
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(ctx, method, "http://"+g.address+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	r.Close = true
	answer, err := http.DefaultClient.Do(r)
	if err != nil || answer.StatusCode == http.StatusOK {
		return err // the end of ctx closes the body
	}
	text, err := io.ReadAll(answer.Body)
	if !json.Valid(text) || answer.StatusCode > http.StatusNotImplemented && !bytes.Contains(text, []byte("--max-memory")) {
		return fmt.Errorf("%s: %s, %v", answer.Status, text, err)
	}
	return answer.Body.Close()
}

func (g *limited) askAll(t *testing.T, calls int, name, request, body string) {
	burst(t, name+" in "+request, calls, func(ctx context.Context, _ int) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		return g.ask(ctx, request, body)
	})
}

func (g *limited) expensiveRequests(t *testing.T, m protoreflect.MethodDescriptor) {
	for _, s := range shapesOf(m.Input()) {
		t.Run(s.name, func(t *testing.T) {
			conns, request := g.connections(t, 8), []byte(s.proto)
			calls := 32
			if s.name == longUnknown && m.Name() != "Compact" { // no handler sees it, so one full burst stands for all
				calls = 2
			}
			burst(t, "gRPC", calls, func(ctx context.Context, i int) error {
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				stream, err := beginCall(ctx, conns[i%len(conns)], m, request)
				if err == nil {
					err = stream.RecvMsg(nil)
				}
				return unlessRefusal(err)
			})
			if strings.HasSuffix(s.name, ".long") && m.Name() != "Put" { // the same decoder, and the handler has had its burst
				calls = 4
			}
			if route := jsonRoute(m); route != "" {
				g.askAll(t, calls/2, "JSON", "POST "+route, s.json)
			}
		})
	}
}

func (g *limited) expensiveV1Requests(t *testing.T) {
	var api struct {
		Paths map[string]map[string]json.RawMessage
	}
	text, err := os.ReadFile("../openapi.json")
	check(t, errors.Join(err, json.Unmarshal(text, &api)))
	many := `{"then":[` + strings.Repeat("{},", 1_000_000) + "{}]}"
	for path, methods := range api.Paths {
		delete(methods, "parameters")
		for method := range methods {
			request := strings.ToUpper(method) + " " + strings.Replace(path, "{key}", "key", 1)
			g.askAll(t, 16, "a long body", request, many)
			g.askAll(t, 16, "many parameters", request+"?"+strings.Repeat("a&", 30_000), "")
		}
	}
	g.askAll(t, 16, "nesting", "POST /v1/txn", strings.Repeat("[", shapeBytes))
	g.askAll(t, 16, "the longest list", "POST /v1/txn", `{"then":[`+strings.Repeat(`{"key":"k"},`, 16_383)+"{}]}")
	g.askAll(t, 16, "invalid UTF-8", "POST /v1/txn", `{"then":[{"key":"k","value":"`+strings.Repeat("\xff", shapeBytes)+`"}]}`)
}

func (g *limited) unfinishedHeaders(t *testing.T) {
	header := []byte("GET /version HTTP/1.1\n")
	for i := range 10_000 {
		header = fmt.Appendf(header, "%x:\n", i)
	}
	for range 600 {
		c, err := net.Dial("tcp", g.address)
		check(t, err)
		t.Cleanup(func() { _ = c.Close() })
		_, _ = c.Write(header) // it may be cut off
	}
	g.awaitStall(t)
}

// awaitStall waits until the gateway receives next to nothing, from clients or from the cluster.
func (g *limited) awaitStall(t *testing.T) {
	before := 0
	for range time.Tick(300 * time.Millisecond) {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", g.pid))
		check(t, err)
		var read int
		_, err = fmt.Sscanf(string(text), "rchar: %d", &read)
		check(t, err)
		if read-before < 16<<10 {
			return
		}
		before = read
	}
}

// unreadCalls would exceed 512 MiB with two copies of one value each.
const unreadCalls = 96

func (g *limited) unreadAnswers(t *testing.T, methods []protoreflect.MethodDescriptor) {
	zeros := strings.Repeat("\x00", shapeBytes) // six times as long in JSON
	commands(t, g.dir).Output("table", "create", "t")
	for i := range 2 {
		_, err := g.Put(t.Context(), fmt.Sprint("k/", i), zeros)
		check(t, err)
	}
	for i := range 6 {
		g.expectOK(t, "PUT", fmt.Sprintf("/v1/keys/%d?table=t", i), zeros[:600<<10])
	}
	for _, m := range methods {
		cases := unreadCases[m.Name()]
		if m.IsStreamingServer() && cases == nil {
			t.Errorf("no case leaves %s unread", m.FullName())
		}
		for _, requests := range cases {
			g.step(t, string(m.FullName()), func(t *testing.T) { g.leaveUnread(t, m, requests()) })
		}
	}
	const keys = `{"key":"ay8=","range_end":"azA=","start_revision":1}`
	for _, x := range [][2]string{
		{"POST /v3/kv/range", keys}, {"POST /v3/watch", `{"create_request":` + keys + "}"}, {"POST /v3/maintenance/snapshot"}, {"POST /v3/election/observe", `{"name":"aw=="}`},
		{"GET /v1/keys/k/0"}, {"GET /v1/range?prefix=k/"}, {"GET /v1/range?table=t"}, {"GET /v1/watch?prefix=k/&rev=1"}, {"GET /metrics"},
		{"POST /v1/txn?table=t", `{"then":[{"key":"0"},{"key":"1"},{"key":"2"}]}`}, {"GET /v1/watch?table=t&rev=1"},
	} {
		g.step(t, x[0], func(t *testing.T) {
			burst(t, x[0], unreadCalls, func(ctx context.Context, _ int) error {
				if err := g.ask(ctx, x[0], x[1]); !errors.As(err, new(*url.Error)) {
					return err
				}
				return ctx.Err() // as in leaveUnread
			})
			g.awaitStall(t)
		})
	}
}

func only(request proto.Message) func() []proto.Message {
	return func() []proto.Message { return []proto.Message{request} }
}

func watchOf(create *pb.WatchCreateRequest) proto.Message {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}
}

var largeKeys = &pb.RangeRequest{Key: []byte("k/"), RangeEnd: []byte("k0")}

// unreadCases has the requests of calls with long answers, by the name of their method.
var unreadCases = map[protoreflect.Name][]func() []proto.Message{
	"Range":       {only(largeKeys), only(&pb.RangeRequest{Key: largeKeys.Key, RangeEnd: largeKeys.RangeEnd, SortOrder: pb.RangeRequest_DESCEND})},
	"RangeStream": {only(largeKeys)},
	"Txn":         {only(&pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: largeKeys}}}})},
	"Snapshot":    {only(&pb.SnapshotRequest{})},
	"Observe":     {only(&v3electionpb.LeaderRequest{Name: []byte("k")})},
	"Watch": {func() []proto.Message {
		return []proto.Message{watchOf(&pb.WatchCreateRequest{Key: largeKeys.Key, RangeEnd: largeKeys.RangeEnd, StartRevision: 1}),
			watchOf(&pb.WatchCreateRequest{Key: k, Filters: make([]pb.WatchCreateRequest_FilterType, shapeBytes)})}
	}},
	"LeaseKeepAlive": {func() []proto.Message { return slices.Repeat([]proto.Message{&pb.LeaseKeepAliveRequest{ID: 1}}, 300) }},
	"ServerReflectionInfo": {func() []proto.Message {
		echoed := &reflection.ServerReflectionRequest{Host: strings.Repeat("h", 1<<20), MessageRequest: &reflection.ServerReflectionRequest_ListServices{}}
		return []proto.Message{echoed, echoed}
	}},
}

func (g *limited) leaveUnread(t *testing.T, m protoreflect.MethodDescriptor, requests []proto.Message) {
	if !m.IsStreamingClient() {
		requests = requests[:1]
	}
	var encoded [][]byte
	for _, request := range requests {
		raw, err := proto.Marshal(request)
		check(t, err)
		encoded = append(encoded, raw)
	}
	conns := g.connections(t, 8)
	calls := unreadCalls
	if m.Name() == "Range" { // even one copy each is too much
		calls *= 2
	}
	burst(t, "gRPC", calls, func(ctx context.Context, i int) error {
		// A connection that holds too much may be closed, but no call may hang.
		if stream, err := beginCall(ctx, conns[i%len(conns)], m, encoded...); err == nil {
			_, _ = stream.Header()
		}
		return ctx.Err()
	})
	g.awaitStall(t)
}

// expectOK returns the length of the answer.
func (g *limited) expectOK(t *testing.T, method, path, body string) int64 {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+g.address+path, strings.NewReader(body))
	check(t, err)
	answer, err := http.DefaultClient.Do(r)
	check(t, err)
	text := bufio.NewReader(answer.Body)
	if start, _ := text.Peek(200); answer.StatusCode != http.StatusOK {
		t.Fatalf("%s %s: %s %s", method, path, answer.Status, start)
	}
	length, err := io.Copy(io.Discard, text)
	check(t, errors.Join(err, answer.Body.Close()))
	return length
}

// ordinaryRequests are large, but etcd serves them.
func (g *limited) ordinaryRequests(t *testing.T) {
	const count = 40 // of 3 MiB
	_, err := g.Txn(t.Context()).Then(manyPuts(10_000)...).Commit()
	check(t, err)
	var v3, v1 []string
	for i := range 10_000 {
		v3, v1 = append(v3, fmt.Sprintf(`{"request_put":{"key":"%08d","value":"dg=="}}`, i)), append(v1, fmt.Sprintf(`{"key":"%d","value":"v"}`, i))
	}
	g.expectOK(t, "POST", "/v3/kv/txn", `{"success":[`+strings.Join(v3, ",")+"]}")
	g.expectOK(t, "POST", "/v1/txn", `{"then":[`+strings.Join(v1, ",")+"]}")
	g.expectOK(t, "POST", "/v3/kv/put", `{"key":"YQ==","value":"`+strings.Repeat("dnZ2", 1<<20)+`"}`)
	g.expectOK(t, "PUT", "/v1/keys/b", heavyValue(0, 3<<20))
	if length := g.expectOK(t, "POST", "/v3/kv/range", `{"key":"YQ==","range_end":"Yw=="}`); length < 8<<20 {
		t.Errorf("two values of 3 MiB are %d bytes of JSON", length)
	}
	g.fill(t, "list/", count, 3<<20)
	list, err := g.Get(t.Context(), "list/", clientv3.WithPrefix())
	check(t, err)
	wantFilled(t, list.Kvs, "list/", count, 3<<20)
	g.watchEach(t, 12_000)
}
