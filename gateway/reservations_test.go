package gateway

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// streamsThatAreRead requires open HTTP streams to keep nothing of the events that they have delivered.
func (m metered) streamsThatAreRead() {
	table, err := m.g.o.Client.CreateTable(m.Context(), "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 1}})
	must(m, err)
	_, _, err = table.Put(m.Context(), kv.Put{Key: []byte("k0"), Value: []byte(strings.Repeat("v", 1<<20))})
	must(m, err)
	for request, body := range map[string]string{
		"GET /v1/watch?prefix=k0&rev=1": "", "GET /v1/watch?table=t&rev=1": "", "POST /v3/watch": `{"create_request":{"key":"azA=","start_revision":1}}`,
	} {
		lines := bufio.NewReader(m.sendRaw(fmt.Sprintf("%s HTTP/1.0\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", request, len(body), body)))
		for line := ""; len(line) < 1<<20; {
			line, err = lines.ReadString('\n')
			must(m, err)
		}
		m.awaitReserved(connectionBytes, 1<<19)
	}
}

// failedCalls requires an open connection to keep nothing of calls that failed or were cancelled during their answer.
func (m metered) failedCalls() {
	if _, err := pb.NewKVClient(m.conn).Put(m.Context(), &pb.PutRequest{Value: make([]byte, 1<<20)}); !errors.Is(err, rpctypes.ErrGRPCEmptyKey) {
		m.Errorf("a put without a key: %v", err)
	}
	for _, method := range []string{pb.KV_Range_FullMethodName, pb.KV_RangeStream_FullMethodName} {
		ctx, cancel := context.WithCancel(m.Context())
		stream, err := m.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
		must(m, err)
		must(m, stream.SendMsg(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}))
		_, err = stream.Header()
		must(m, err)
		m.awaitReserved(1<<20, 16<<20)
		cancel()
		testcluster.Until(m, "the answer is released", func() bool {
			runtime.GC() // see newSendQueue
			return m.g.ports.budget.used.Load() == connectionBytes
		})
	}
}

// payer requires a JSON call to count against its own connection, even if its client names another.
func (m metered) payer() {
	table := m.g.ports.connectionTable
	other, caller := enterPipe(table, "a"), enterPipe(table, "b")
	sent, _ := metadata.FromOutgoingContext(nameCaller(withConnection(nameCaller(withConnection(m.Context(), other)), caller)))
	ctx, call := reserveForCall(metadata.NewIncomingContext(withConnection(m.Context(), enterPipe(table, inProcess)), sent))
	defer call.release()
	must(m, reserve(ctx, 1<<20))
	if got := caller.memory.size(); got != connectionBytes+1<<20 {
		m.Errorf("the caller holds %d bytes", got)
	}
}

func (m metered) slowSnapshot() {
	stream, err := pb.NewMaintenanceClient(m.conn).Snapshot(m.Context(), &pb.SnapshotRequest{})
	must(m, err)
	_, err = stream.Recv()
	must(m, err)
	if used := m.g.ports.budget.used.Load(); used > 1<<20 {
		m.Errorf("%d bytes are reserved during the download", used)
	}
}

func (m metered) blockedScrapes() {
	for range scrapesAtOnce {
		m.g.process.scrapes <- struct{}{} // as for a client that does not read
	}
	ctx, cancel := context.WithTimeout(m.Context(), time.Minute)
	defer cancel()
	for _, monitor := range []http.Handler{m.g.Monitor(), Set{m.g}.Monitor()} {
		w := httptest.NewRecorder()
		monitor.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "/metrics", nil))
		if !strings.Contains(w.Body.String(), "tagma_gateway_connections") {
			m.Errorf("the metrics listener answers %.200q", w.Body)
		}
	}
}

func TestLightConnectionsKeepRoomBesideAGreedyOne(t *testing.T) {
	table := newConnectionTable(Options{MaxMemory: 64 << 20})
	greedy, _ := reserveForCall(withConnection(t.Context(), enterPipe(table, "a")))
	light, _ := reserveForCall(withConnection(t.Context(), enterPipe(table, "b")))
	for i, step := range []struct {
		ctx  context.Context
		mib  int
		want error
	}{{greedy, 47, nil}, {greedy, 2, errNoMemory}, {light, 8, nil}, {light, 2, errNoMemory}} {
		if err := reserve(step.ctx, step.mib<<20); !errors.Is(err, step.want) {
			t.Errorf("step %d: got %v, want %v", i, err, step.want)
		}
	}
}

func TestWideTransactionsDoNotStarveOtherReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newConnectionTable(Options{MaxMemory: 256 << 20})
		q := newReadQuota(table.budget)
		run := func(host string, replies int, takes time.Duration) error {
			ctx, call := reserveForCall(withConnection(t.Context(), enterPipe(table, host)))
			defer call.release()
			return q.run(ctx, replies, func() error { <-time.After(takes); return nil })
		}
		var wide sync.WaitGroup
		defer wide.Wait()
		for range 20 {
			wide.Go(func() { _ = run("a", twophase.MaxParts, 2*Timeout/9) }) // most are refused
		}
		synctest.Wait()
		start := time.Now()
		if err := run("a", 1, 0); err != nil || time.Since(start) > 0 {
			t.Errorf("a single read: %v after %v", err, time.Since(start))
		}
		if err := run("b", twophase.MaxParts, 0); err != nil {
			t.Errorf("a wide transaction from another address: %v", err)
		}
	})
}

func TestStreamedBodyHoldsOneRequestAtATime(t *testing.T) {
	for part, want := range map[string]error{`{"ID":1}` + "\n": nil, "        ": errNoMemory, "11111111": errNoMemory} {
		ctx, _ := reserveForCall(withConnection(t.Context(), enterPipe(newConnectionTable(Options{MaxMemory: 1 << 20}), "a")))
		body := &streamedBody{ReadCloser: io.NopCloser(strings.NewReader(strings.Repeat(part, 20_000))), held: memory.NewHold(ctx), end: func(error) {}}
		var err error
		for i := 0; i < 20_000 && err == nil; i++ {
			_, err = body.Read(make([]byte, len(part)))
		}
		if !errors.Is(err, want) {
			t.Errorf("many times %q: got %v, want %v", part, err, want)
		}
	}
}

func TestLackOfMemoryKeepsAnOutcomeUnknown(t *testing.T) {
	w := httptest.NewRecorder()
	call := &v1{w: w, told: func(err error) error { return asStatus(t.Context(), err) }}
	call.fail(&client.Error{Outcome: client.OutcomeUnknown, Err: errNoMemory, Cause: "it took effect on some shards"})
	if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), `"outcome":"unknown"`) {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}
