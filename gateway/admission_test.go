package gateway

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// stuckStore holds every put, as a cluster behind a slow link does.
type stuckStore struct {
	pb.UnimplementedKVServer
	outcomes chan<- error
}

func (s stuckStore) Put(ctx context.Context, _ *pb.PutRequest) (*pb.PutResponse, error) {
	s.outcomes <- nil
	<-ctx.Done()
	return nil, ctx.Err()
}

// serveStuck runs a gateway's listener and admission before a stuckStore.
func serveStuck(t *testing.T, o Options, outcomes chan<- error) (*splitter, string) {
	s := newSplitter(newConnectionTable(o), nil)
	a := newAdmission(s.connectionTable)
	server := grpc.NewServer(grpc.InTapHandle(a.admitStream), grpc.ForceServerCodecV2(newMeteredCodec()), grpc.ReadBufferSize(0),
		grpc.StaticStreamWindowSize(window), grpc.StaticConnWindowSize(64*window))
	pb.RegisterKVServer(a.guard(server), stuckStore{outcomes: outcomes})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = server.Serve(s.grpc) }()
	go func() { _ = s.serve(t.Context(), l) }()
	go s.enforce(t.Context().Done(), Timeout)
	t.Cleanup(server.Stop)
	return s, l.Addr().String()
}

func TestBurstOfLargeRequestsIsRefusedDefinitely(t *testing.T) {
	const burst = 48
	outcomes := make(chan error, 2*burst)
	_, address := serveStuck(t, Options{MaxMemory: 32 << 20}, outcomes)
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	put := &pb.PutRequest{Value: make([]byte, 1<<20)}
	for range burst {
		go func() {
			var trailer metadata.MD
			_, err := pb.NewKVClient(conn).Put(t.Context(), put, grpc.Trailer(&trailer))
			if errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) && !slices.Contains(trailer[limitKey], memoryLimit.String()) {
				err = errors.New("the refusal does not name the limit")
			}
			outcomes <- err
		}()
	}
	refused := 0
	for range burst {
		if err := <-outcomes; errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) {
			refused++
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if refused == 0 || refused == burst {
		t.Errorf("%d of %d puts are refused", refused, burst)
	}
}

// On a busy machine, the requests of a burst fill the budget before any of their refusals is written.
func TestOneRequestIsServedWhileTheRestOfItsBurstFillsTheBudget(t *testing.T) {
	outcomes := make(chan error, 4)
	s, address := serveStuck(t, Options{MaxMemory: 32 << 20}, outcomes)
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	put := func() error {
		go func() {
			_, err := pb.NewKVClient(conn).Put(t.Context(), &pb.PutRequest{Value: make([]byte, 1<<20)})
			outcomes <- err
		}()
		return <-outcomes
	}
	rest := enterPipe(s.connectionTable, "a")
	rest.useHTTP2()
	rest.streams.open[1] = streamCharge{}
	rest.streams.charge(1, streamCharge{data: 24 << 20})
	if err := put(); err != nil {
		t.Fatalf("no request is served: %v", err)
	}
	if err := put(); !errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) {
		t.Errorf("a second request beyond the limit: %v", err)
	}
	if err := rest.Close(); err != nil || s.budget.buffered.Load() >= 24<<20 {
		t.Errorf("%d bytes count as buffered after their connection has closed: %v", s.budget.buffered.Load(), err)
	}
}

func TestNextCallIsSparedWhenTheLastHasEnded(t *testing.T) {
	c := enterPipe(newConnectionTable(Options{MaxMemory: 32 << 20}), "a")
	first, second := &reservation{parent: &c.memory, conn: c, direct: true}, &reservation{parent: &c.memory, conn: c, direct: true}
	if !first.spare(0) || second.spare(0) {
		t.Fatal("not exactly one call is spared")
	}
	first.release()
	if first.spare(0) || !second.spare(0) {
		t.Error("a call that has ended keeps the place")
	}
}

func TestSmallConnectionsAreServedBesideALargeOne(t *testing.T) {
	table := newConnectionTable(Options{MaxMemory: 100 << 20})
	large, small := enterPipe(table, "a"), enterPipe(table, "a")
	for _, step := range []struct {
		add          int64
		large, small bool
	}{{40 << 20, false, false}, {20 << 20, true, false}, {20 << 20, true, true}} {
		if large.memory.add(step.add); large.overLimit() != step.large || small.overLimit() != step.small {
			t.Errorf("at %d MiB, refused: the large one %v, the small one %v", table.budget.used.Load()>>20, large.overLimit(), small.overLimit())
		}
	}
}

func TestHTTPBodyIsRefusedWhenMemoryGetsShort(t *testing.T) {
	const size = 1 << 20
	value := bytes.Repeat([]byte("0123456"), size)[:size]
	for name, x := range map[string]struct {
		memory int64
		body   io.Reader
		want   int
	}{
		"it fits":       {8 * size, bytes.NewReader(value), http.StatusOK},
		"it does not":   {3 * size, bytes.NewReader(value), http.StatusServiceUnavailable},
		"it breaks off": {8 * size, io.MultiReader(bytes.NewReader(value[:size/2]), iotest.ErrReader(io.ErrUnexpectedEOF)), http.StatusBadRequest},
	} {
		table := newConnectionTable(Options{MaxMemory: x.memory})
		r, w := httptest.NewRequestWithContext(withConnection(t.Context(), enterPipe(table, "a")), http.MethodPut, "/", x.body), httptest.NewRecorder()
		r.ContentLength = size
		newAdmission(table).admitHTTP(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if got, err := io.ReadAll(r.Body); err != nil || !bytes.Equal(got, value) {
				t.Errorf("%s: the handler gets %d bytes, %v", name, len(got), err)
			}
		}), func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusServiceUnavailable) }).ServeHTTP(w, r)
		if w.Code != x.want || table.budget.used.Load() != connectionBytes {
			t.Errorf("%s: status %d, and %d bytes stay reserved", name, w.Code, table.budget.used.Load())
		}
	}
}

func TestConnectionBeyondTheLimitIsToldSo(t *testing.T) {
	s, address := serveStuck(t, Options{MaxClientConnections: 1}, nil)
	enterPipe(s.connectionTable, "127.0.0.1")
	answer, err := http.Post("http://"+address+"/v1/txn", "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = answer.Body.Close() }()
	body, err := io.ReadAll(answer.Body)
	if err != nil || answer.StatusCode != http.StatusServiceUnavailable || !bytes.Contains(body, []byte("--max-client-connections")) || s.refused[connectionLimit].Load() != 1 {
		t.Errorf("%s: %s, %v", answer.Status, body, err)
	}
}

func TestLoginWaitsForAsLongAsItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := authServer{g: &Gateway{logins: newFairQueue(0, 1), admission: newAdmission(newConnectionTable(Options{}))}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		go func() {
			<-time.After(time.Minute)
			if _, err := s.Authenticate(ctx, &pb.AuthenticateRequest{}); !errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) {
				t.Errorf("a login that finds the queue full: %v", err)
			}
		}()
		began := time.Now()
		if _, err := s.Authenticate(ctx, &pb.AuthenticateRequest{}); status.Code(err) != codes.DeadlineExceeded || time.Since(began) != time.Hour {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}
