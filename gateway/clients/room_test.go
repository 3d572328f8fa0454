package clients

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// startSmallGateway runs a gateway that has 512 MiB for its clients, and refuses calls at half.
func startSmallGateway(t *testing.T) (address string) {
	dir := filepath.Join(t.TempDir(), "demo")
	startTagmaIn(t, dir)
	t.Setenv("GOMEMLIMIT", "64MiB")
	address, _ = startGateway(t, dir, "--max-connections", "4096")
	return address
}

// raw is a client that need not do as gRPC's. It tells when its first connection is over.
func raw(over func()) *http.Client {
	over = sync.OnceFunc(over)
	var http2 http.Protocols
	http2.SetUnencryptedHTTP2(true)
	return &http.Client{Transport: &http.Transport{Protocols: &http2, DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, address)
		return &closing{c, over}, err
	}}}
}

// closing tells when a connection is over.
type closing struct {
	net.Conn
	told func()
}

// Close implements net.Conn.
func (c *closing) Close() error {
	c.told()
	return c.Conn.Close()
}

func rawCall(ctx context.Context, t *testing.T, address, method string, body io.Reader) *http.Request {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+address+"/etcdserverpb.KV/"+method, body)
	check(t, err)
	r.Header.Set("Content-Type", "application/grpc")
	return r
}

// TestUnreadAnswers: a client asks for all keys and reads no answer, and does so again whenever
// it is cut off. It is refused before memory runs out. Others stay connected, though they have sent much more.
func TestUnreadAnswers(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "demo")
	startTagmaIn(t, dir)
	address, _ := startGateway(t, dir, "--max-memory", "128MiB")
	conn := dial(t, address)
	honest := pb.NewKVClient(conn)
	for i := range 110 { // five answers exceed the gateway's memory
		_, err := honest.Put(t.Context(), &pb.PutRequest{Key: []byte{'k', byte(i)}, Value: make([]byte, 256<<10)})
		check(t, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	alive, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
	check(t, err)
	var cut, refusals atomic.Int64
	for range 8 {
		go func() {
			for ctx.Err() == nil {
				gone := make(chan struct{})
				greedy := raw(func() { close(gone) })
				for refused := true; refused; {
					r := rawCall(ctx, t, address, "Range", strings.NewReader("\x00\x00\x00\x00\x06\x0a\x01\x00\x12\x01\x00")) // of all keys
					answer, err := greedy.Do(r)
					if err != nil {
						break
					}
					if refused = answer.Header.Get("Grpc-Status") != ""; refused {
						refusals.Add(1)
						answer.Body.Close()
					}
				}
				select {
				case <-gone:
					cut.Add(1)
				case <-ctx.Done():
				}
			}
		}()
	}
	put := func() error {
		_, err := honest.Put(ctx, &pb.PutRequest{Key: []byte("a")})
		return err
	}
	for pace := time.Tick(100 * time.Millisecond); cut.Load() < 4 || refusals.Load() == 0; <-pace {
		if err := put(); err != nil && !errors.Is(err, rpctypes.ErrGRPCTimeout) && !errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) {
			t.Fatalf("another client's put: %v", err)
		}
	}
	for put() != nil {
		check(t, ctx.Err())
	}
	check(t, alive.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
	_, err = alive.Recv()
	check(t, err)
}

// never is the rest of a request that does not come.
type never struct{ context.Context }

func (n never) Read([]byte) (int, error) {
	<-n.Done()
	return 0, n.Err()
}

// TestHalfRequests: a client begins four hundred large puts and ends none. Most are refused before
// the gateway is out of memory, and others are at worst told to come again.
func TestHalfRequests(t *testing.T) {
	address := startSmallGateway(t)
	honest := pb.NewKVClient(dial(t, address))
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	var cut atomic.Bool
	greedy := raw(func() { cut.Store(true) })
	first, err := greedy.Do(rawCall(ctx, t, address, "Range", strings.NewReader("\x00\x00\x00\x00\x03\x0a\x01k"))) // all share its connection
	check(t, err)
	first.Body.Close()
	begin := append([]byte{0, 0, 0x1e, 0x84, 0x80}, make([]byte, 1_999_999)...) // of 2,000,000 bytes
	var refused atomic.Int64
	for range 400 {
		r := rawCall(ctx, t, address, "Put", io.MultiReader(bytes.NewReader(begin), never{ctx}))
		go func() {
			if answer, err := greedy.Do(r); err == nil {
				if answer.Header.Get("Grpc-Message") == rpctypes.ErrTooManyRequests.Error() {
					refused.Add(1)
				}
				answer.Body.Close()
			}
		}()
	}
	put := &pb.PutRequest{Key: []byte("a")}
	for refused.Load() < 200 {
		if cut.Load() {
			t.Fatal("the connection was closed, so the outcome of its calls is unknown")
		}
		if _, err := honest.Put(ctx, put); err != nil && !errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) {
			t.Fatalf("another client's put: %v", err)
		}
	}
	cancel()
	_, err = honest.Put(t.Context(), put)
	for errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) {
		_, err = honest.Put(t.Context(), put)
	}
	check(t, err)
}

// TestHalfRequestsInJSON is TestHalfRequests through etcd's JSON interface, which holds a whole
// request before it passes it on.
func TestHalfRequestsInJSON(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "demo")
	startTagmaIn(t, dir)
	t.Setenv("GOMEMLIMIT", "64MiB")
	address, pid := startGateway(t, dir)
	part := append([]byte("POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4000000\r\n\r\n{\"key\":\""), bytes.Repeat([]byte("YWFh"), 900_000)...)
	for range 8 { // the gateway looks at its memory four times a second
		var begun sync.WaitGroup
		for range 100 {
			c, err := net.Dial("tcp", address)
			check(t, err)
			defer c.Close()
			begun.Go(func() { c.Write(part) }) // it may be cut off
		}
		begun.Wait()
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	c, err := pb.NewKVClient(dial(t, address)), error(nil)
	for first := true; first || err != nil; first = false {
		if _, err = c.Put(ctx, &pb.PutRequest{Key: k}, grpc.WaitForReady(true)); ctx.Err() != nil {
			t.Fatalf("another client's put: %v", err)
		}
	}
	if most := peak(t, pid); most > 2048 {
		t.Errorf("the gateway took %d MiB", most)
	}
}

// TestConnections: a gateway has no more than --max-connections, and none that says nothing for long. Headers
// are bounded too.
func TestConnections(t *testing.T) {
	address := startSmallGateway(t)
	connect := func(request string) net.Conn {
		c, err := net.Dial("tcp", address)
		check(t, err)
		t.Cleanup(func() { c.Close() })
		c.SetDeadline(time.Now().Add(time.Minute))
		io.WriteString(c, request) // the gateway may have closed it already
		return c
	}
	if _, err := connect("").Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("a connection that says nothing: %v", err)
	}
	var busy []net.Conn // silent ones could time out before the last is open
	// On a slow machine the first connections time out or count as idle before the last is
	// open. Those are then replaced, and the others send another byte of their body.
	for began, missing := time.Now(), 4096; ; missing = 512 {
		for range missing {
			busy = append(busy, connect("PUT /v1/keys/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 99\r\n\r\n"))
		}
		answer, err := io.ReadAll(io.LimitReader(connect("GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n"), 13))
		if bytes.HasPrefix(answer, []byte("HTTP/1.1 503 ")) {
			break
		}
		if time.Since(began) < 5*time.Second || len(busy) >= 2*4096 {
			t.Fatalf("one connection too many: %q, %v", answer, err)
		}
		for _, c := range busy {
			c.SetDeadline(time.Now().Add(time.Minute))
			io.WriteString(c, "x") // likewise
		}
	}
	for _, c := range busy {
		c.Close()
	}
	c, get := pb.NewKVClient(dial(t, address)), &pb.RangeRequest{Key: []byte("a")}
	_, err := c.Range(t.Context(), get, grpc.WaitForReady(true)) // until the gateway has seen one close
	check(t, err)
	if _, err := c.Range(metadata.AppendToOutgoingContext(t.Context(), "long", strings.Repeat("x", 100_000)), get); err == nil {
		t.Error("a header of 100,000 bytes is taken")
	}
	_, err = c.Range(t.Context(), get)
	check(t, err)
}

// TestCrowdOfHalfRequests: a client has all connections that there may be, and ends no request
// on any. Another gets in.
func TestCrowdOfHalfRequests(t *testing.T) {
	address := startSmallGateway(t)
	for range 4096 {
		c, err := net.Dial("tcp", address)
		check(t, err)
		defer c.Close()
		_, err = io.WriteString(c, "PUT /v1/keys/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\n")
		check(t, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	_, err := pb.NewKVClient(dial(t, address)).Put(ctx, &pb.PutRequest{Key: k}, grpc.WaitForReady(true))
	check(t, err)
}

// TestLongLists: transactions with a million operations, and watchers with millions of
// filters, take no more of a gateway's memory than others.
func TestLongLists(t *testing.T) {
	address := startSmallGateway(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	long := `{"then":[` + strings.Repeat("{},", 900_000) + `{}]}`
	var asking sync.WaitGroup
	for range 8 {
		asking.Go(func() {
			r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+address+"/v1/txn", strings.NewReader(long))
			if err == nil {
				var answer *http.Response
				if answer, err = http.DefaultClient.Do(r); err == nil {
					answer.Body.Close()
					if answer.StatusCode == http.StatusBadRequest {
						return
					}
					err = errors.New(answer.Status)
				}
			}
			t.Errorf("a long transaction: %v", err)
		})
	}
	asking.Wait()
	w, err := pb.NewWatchClient(dial(t, address)).Watch(ctx)
	check(t, err)
	create := &pb.WatchCreateRequest{Key: k, Filters: make([]pb.WatchCreateRequest_FilterType, 1_900_000)}
	for i := range 100 {
		check(t, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
		if r, err := w.Recv(); err != nil || r.Canceled {
			t.Fatalf("watcher %d: %v, %v", i, r, err)
		}
	}
}
