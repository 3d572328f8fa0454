package gateway

import (
	"bufio"
	"context"
	"fmt"
	"math"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// watched is four nodes, a gateway, and a client that writes past the gateway.
type watched struct {
	*testing.T
	ctx     context.Context
	cluster *testcluster.Cluster
	nodes   []string // addresses of their metrics
	direct  *client.Client
	g       *Gateway
	address string
	conn    *grpc.ClientConn
}

func startWatched(t *testing.T, o Options, beforeServe ...func(*Gateway)) *watched {
	return startWatchedFrom(t, testcluster.Genesis(4), o, beforeServe...)
}

// startWatchedFrom takes a genesis of four nodes.
func startWatchedFrom(t *testing.T, g *client.Genesis, o Options, beforeServe ...func(*Gateway)) *watched {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*testenv.Patience())
	t.Cleanup(cancel)
	w := &watched{T: t, ctx: ctx, cluster: testcluster.Create(t, g)}
	for id := range 4 {
		w.nodes = append(w.nodes, testport.Address(t))
		w.cluster.Start(id, node.Options{Metrics: w.nodes[id]})
	}
	w.direct, o.Client = testcluster.Connect(t, w.cluster.Options), testcluster.Connect(t, w.cluster.Options)
	testcluster.AwaitLinks(t, o.Client, 4)
	w.put("first", "")
	var err error
	w.g, err = New(o)
	must(t, err)
	for _, prepare := range beforeServe {
		prepare(w.g)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var serving sync.WaitGroup
	serving.Go(func() { _ = w.g.Serve(l) })
	t.Cleanup(serving.Wait)
	t.Cleanup(w.g.Close)
	w.address = l.Addr().String()
	w.conn, err = grpc.NewClient(w.address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	t.Cleanup(func() { must(t, w.conn.Close()) })
	return w
}

func (w *watched) put(key, value string) int64 {
	w.Helper()
	_, revision, err := w.direct.Put(w.ctx, kv.Put{Key: []byte(key), Value: []byte(value)})
	must(w, err)
	return revision
}

// metric returns the sum of a series over some addresses.
func (w *watched) metric(name string, addresses ...string) (sum int) {
	w.Helper()
	for _, address := range addresses {
		response, err := http.Get("http://" + address + "/metrics")
		must(w, err)
		found := false
		for lines := bufio.NewScanner(response.Body); lines.Scan(); {
			if text, ok := strings.CutPrefix(lines.Text(), name+" "); ok {
				value, err := strconv.ParseFloat(text, 64)
				must(w, err)
				sum, found = sum+int(value), true
			}
		}
		if must(w, response.Body.Close()); !found {
			w.Fatalf("%s has no metric %s", address, name)
		}
	}
	return sum
}

func (w *watched) awaitMetric(name string, want int, addresses ...string) {
	w.Helper()
	testcluster.Await(w, func() error {
		if got := w.metric(name, addresses...); got != want {
			return fmt.Errorf("%s is %d, want %d", name, got, want)
		}
		return nil
	})
}

// watchStream is a client's side of a stream.
type watchStream struct {
	*testing.T
	pb.Watch_WatchClient
}

func (w *watched) stream(ctx context.Context) watchStream {
	stream, err := pb.NewWatchClient(w.conn).Watch(ctx)
	must(w, err)
	return watchStream{w.T, stream}
}

func (s watchStream) next() *pb.WatchResponse {
	s.Helper()
	r, err := s.Recv()
	must(s, err)
	return r
}

func (s watchStream) create(r *pb.WatchCreateRequest) *pb.WatchResponse {
	s.Helper()
	must(s, s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}))
	created := s.next()
	if !created.Created || created.Canceled {
		s.Fatalf("the creation of a watcher gets %v", created)
	}
	return created
}

func (s watchStream) cancel(id int64) {
	s.Helper()
	must(s, s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}}))
	if r := s.next(); !r.Canceled || r.WatchId != id {
		s.Fatalf("the cancellation of watcher %d gets %v", id, r)
	}
}

// events returns the events up to and including a revision that has one.
func (s watchStream) events(upTo int64) (events []*mvccpb.Event) {
	s.Helper()
	for len(events) == 0 || events[len(events)-1].Kv.ModRevision < upTo {
		r := s.next()
		if r.Canceled {
			s.Fatalf("the watcher ends with %v", r)
		}
		events = append(events, r.Events...)
	}
	return events
}

func prefixWatch(prefix string) *pb.WatchCreateRequest {
	keys := kv.Prefix([]byte(prefix))
	return &pb.WatchCreateRequest{Key: keys.Key, RangeEnd: keys.End}
}

// TestWatchesCostWhatTheyDeliver counts at the nodes. On a busy machine the sender may be late, and
// then its replacement sends the event again.
func TestWatchesCostWhatTheyDeliver(t *testing.T) {
	w := startWatched(t, Options{})
	streams := []watchStream{w.stream(w.ctx), w.stream(w.ctx), w.stream(w.ctx)}
	must(t, streams[0].Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}))
	testcluster.Until(t, "the streams to open", func() bool { return len(w.g.users.allFeeds()) == 1 })
	if w.put("other", ""); w.metric("tagma_subscriptions_opened_total", w.nodes...) != 0 {
		t.Error("streams without watchers have subscribed")
	}
	for _, s := range streams {
		s.create(prefixWatch("wanted/"))
	}
	w.awaitMetric("tagma_subscriptions", 4, w.nodes...)
	for i := range 20 {
		w.put(fmt.Sprint("other/", i), "")
	}
	if built := w.metric("tagma_subscription_events_built_total", w.nodes...); built != 0 {
		t.Errorf("the nodes have built %d events that nobody watches", built)
	}

	const size = 10_000
	value := strings.Repeat("v", size)
	expectCopies := func(want int) {
		t.Helper()
		before, changes := w.metric("tagma_subscription_event_bytes_sent_total", w.nodes...), w.g.o.Client.WatchStats().SenderChanges
		revision := w.put("wanted/k", value)
		for _, s := range streams {
			if events := s.events(revision); len(events) != 1 || string(events[0].Kv.Value) != value {
				t.Fatalf("a watcher gets %d events for one put", len(events))
			}
		}
		sent := w.metric("tagma_subscription_event_bytes_sent_total", w.nodes...) - before
		senders := 1 + int(w.g.o.Client.WatchStats().SenderChanges-changes)
		if sent/size < want || sent/size > want*senders {
			t.Errorf("%d senders have sent %d bytes, want %d copies of %d from each", senders, sent, want, size)
		}
	}
	expectCopies(1)
	expectCopies(1)
	withPrevious := prefixWatch("wanted/")
	withPrevious.PrevKv = true
	streams = append(streams, w.stream(w.ctx))
	id := streams[3].create(withPrevious).WatchId
	w.awaitMetric("tagma_subscriptions", 4, w.nodes...)
	expectCopies(2)

	streams[3].cancel(id)
	streams = streams[:3]
	testcluster.Until(t, "the feed to drop previous values", func() bool {
		f := w.g.users.allFeeds()[0]
		f.mu.Lock()
		defer f.mu.Unlock()
		return f.current != nil && !f.current.prev
	})
	w.awaitMetric("tagma_subscriptions", 4, w.nodes...)
	expectCopies(1)
}

func TestSubscriptionsEndWithTheirWatchers(t *testing.T) {
	w := startWatched(t, Options{})
	s := w.stream(w.ctx)
	a, b := s.create(prefixWatch("a/")).WatchId, s.create(prefixWatch("b/")).WatchId
	w.awaitMetric("tagma_gateway_watch_ranges", 2, w.address)
	s.cancel(a)
	w.awaitMetric("tagma_gateway_watch_ranges", 1, w.address)
	w.put("a/k", "")
	s.events(w.put("b/k", ""))
	s.cancel(b)
	w.awaitMetric("tagma_gateway_subscriptions", 0, w.address)
	w.awaitMetric("tagma_subscriptions", 0, w.nodes...)
	if feeds := w.g.ports.budget.feeds.Load(); feeds != 0 {
		t.Errorf("%d feeds keep a share of the budget", feeds)
	}
	s.create(prefixWatch("a/"))
	if events := s.events(w.put("a/k", "")); len(events) != 1 {
		t.Errorf("after a rest, the stream gets %v", events)
	}
}

// TestManyWatchersInARow creates watchers one after the other, as etcd's client does, while another
// watcher's key is written and compacted without pause.
func TestManyWatchersInARow(t *testing.T) {
	w := startWatched(t, Options{})
	busy := w.stream(w.ctx)
	busy.create(&pb.WatchCreateRequest{Key: []byte("busy"), PrevKv: true})
	created := make(chan struct{})
	var writing sync.WaitGroup
	var last int64
	writing.Go(func() {
		for more := true; more; {
			select {
			case <-created:
				more = false
			default:
			}
			_, revision, err := w.direct.Put(w.ctx, kv.Put{Key: []byte("busy")})
			if err == nil && revision%4 == 0 {
				err = w.direct.Compact(w.ctx, revision-1)
			}
			if last = revision; err != nil {
				t.Error(err)
				return
			}
		}
	})
	const watchers = 2000
	s, began := w.stream(w.ctx), time.Now()
	func() {
		defer writing.Wait()
		defer close(created)
		for i := range watchers {
			s.create(&pb.WatchCreateRequest{Key: fmt.Appendf(nil, "pods/%04d", i)})
		}
	}()
	for i, e := range busy.events(last) {
		if e.Kv.Version != int64(i+1) || (i > 0 && e.PrevKv.GetVersion() != int64(i)) {
			t.Fatalf("event %d is %v", i, e)
		}
	}
	opened := w.metric("tagma_subscriptions_opened_total", w.nodes[0])
	if bursts := 1 + int(time.Since(began)/narrowAfter); opened > bursts*mostWidenings {
		t.Errorf("%d watchers in %d bursts have opened %d subscriptions", watchers, bursts, opened)
	}
	for _, i := range []int{0, exactWidenings + 1, watchers - 1} {
		key := fmt.Sprintf("pods/%04d", i)
		if events := s.events(w.put(key, "")); len(events) != 1 || string(events[0].Kv.Key) != key {
			t.Errorf("the put of %s brings %v", key, events)
		}
	}
}

// TestCompactionRightAfterCreation compacts past the gateway, as another gateway would.
func TestCompactionRightAfterCreation(t *testing.T) {
	w := startWatched(t, Options{})
	for i := range 5 {
		key, s := fmt.Sprint("k", i), w.stream(w.ctx)
		w.put(key, "0")
		s.create(&pb.WatchCreateRequest{Key: []byte(key), PrevKv: true})
		w.put(key, "1")
		revision := w.put(key, "2")
		must(t, w.direct.Compact(w.ctx, revision))
		events := s.events(revision)
		if len(events) != 2 || string(events[0].PrevKv.GetValue()) != "0" || string(events[1].PrevKv.GetValue()) != "1" {
			t.Fatalf("the watcher of %s gets %v", key, events)
		}
	}
}

func TestProgressOfQuietWatchers(t *testing.T) {
	w := startWatched(t, Options{ProgressInterval: MinProgressInterval})
	asking, notified := w.stream(w.ctx), w.stream(w.ctx)
	asking.create(prefixWatch("quiet/"))
	for range 5 {
		put, err := pb.NewKVClient(w.conn).Put(w.ctx, &pb.PutRequest{Key: []byte("other")})
		must(t, err)
		must(t, asking.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}))
		if r := asking.next(); r.WatchId != noWatcher || r.Header.Revision != put.Header.Revision {
			t.Fatalf("after a put at revision %d, a progress request gets %v", put.Header.Revision, r)
		}
	}
	notified.create(&pb.WatchCreateRequest{Key: []byte("quiet"), ProgressNotify: true})
	for revision := w.put("other", ""); notified.next().Header.Revision < revision; {
	}
}

// The test moves the log ahead of the keyspace, as a rollback does that falls between two sources.
func TestARollbackThatNoSourceSawEndsTheStreams(t *testing.T) {
	w := startWatched(t, Options{})
	old, waiting := w.stream(w.ctx), w.stream(w.ctx)
	old.create(prefixWatch("a/"))
	f := w.g.users.allFeeds()[0]
	if f.checkRollback(f.known()); f.ended() != nil {
		t.Fatalf("without a rollback, the feed ends with %v", f.ended())
	}
	f.mu.Lock()
	f.current.close()
	f.current, f.log.revision = nil, 1000
	f.mu.Unlock()
	must(t, waiting.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: prefixWatch("b/")}}))
	for _, s := range []watchStream{old, waiting} {
		if r, err := s.Recv(); status.Code(err) != codes.DataLoss {
			t.Fatalf("a stream gets %v, %v", r, err)
		}
	}
	s := w.stream(w.ctx)
	s.create(prefixWatch("b/"))
	s.events(w.put("b/k", ""))
}

// Any caller of /v1/watch can choose the first revision of a table's watch.
func TestAWatchOfTheLastRevisionSendsNoJunk(t *testing.T) {
	w := startWatched(t, Options{})
	ctx, cancel := context.WithCancel(w.ctx)
	var following sync.WaitGroup
	defer following.Wait()
	defer cancel()
	following.Go(func() {
		_ = w.direct.Follow(ctx, math.MaxInt64, false, func([]client.Revision, int64) error { return nil }) // it ends with ctx
	})
	w.awaitMetric("tagma_subscriptions", 4, w.nodes...)
}
