package gateway

import (
	"bufio"
	"bytes"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// httpLines is the body of an HTTP response that goes on.
type httpLines struct {
	*testing.T
	lines *bufio.Scanner
}

// open makes a request on a connection of its own.
func (w *watched) open(method, path, body string) (httpLines, int) {
	w.Helper()
	request, err := http.NewRequestWithContext(w.ctx, method, "http://"+w.address+path, strings.NewReader(body))
	must(w, err)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	must(w, err)
	w.Cleanup(func() { must(w, response.Body.Close()) })
	return httpLines{w.T, bufio.NewScanner(response.Body)}, response.StatusCode
}

// await returns the next line that has a text.
func (h httpLines) await(text string) string {
	h.Helper()
	for h.lines.Scan() {
		if strings.Contains(h.lines.Text(), text) {
			return h.lines.Text()
		}
	}
	h.Fatalf("the stream ends without %s: %v", text, h.lines.Err())
	return ""
}

type lockedBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *lockedBuffer) count(text string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Count(b.text.String(), text)
}

func TestAConnectionWithAWatchIsNotIdle(t *testing.T) {
	var log lockedBuffer
	w := startWatched(t, Options{MaxConnections: 3, Log: slog.New(slog.NewTextHandler(&log, nil))})
	stream := w.stream(w.ctx)
	stream.create(&pb.WatchCreateRequest{Key: []byte("cfg")})
	v3, _ := w.open(http.MethodPost, "/v3/watch", `{"create_request":{"key":"Y2Zn"}}`)
	v3.await(`"created"`)
	v1, _ := w.open(http.MethodGet, "/v1/watch?prefix=cfg", "")
	table := w.g.process.table
	for range 3 {
		table.ticks.Add(idleTicks)
		if _, code := w.open(http.MethodGet, "/livez", ""); code != http.StatusServiceUnavailable {
			t.Fatalf("a fourth connection gets status %d", code)
		}
	}
	stream.events(w.put("cfg", "v"))
	v3.await(`"events"`)
	v1.await("data: ")
	if lines, refused := log.count("limit=connections"), table.refused[connectionLimit].Load(); lines != 1 || refused != 3 {
		t.Errorf("%d refusals are counted, and logged in %d lines", refused, lines)
	}
}

func TestWatchesOfATableShareOneSubscriptionForEachShard(t *testing.T) {
	w := startWatched(t, Options{})
	const shards, watches = 2, 140
	table, err := w.direct.CreateTable(w.ctx, "t", client.TableOptions{TableLayout: client.TableLayout{Shards: shards}})
	must(t, err)
	var streams []httpLines
	for i := range watches {
		s, code := w.open(http.MethodGet, fmt.Sprintf("/v1/watch?table=t&prefix=%d/", i%2), "")
		if code != http.StatusOK {
			t.Fatalf("watch %d gets status %d", i, code)
		}
		streams = append(streams, s)
	}
	w.awaitMetric("tagma_gateway_watchers", shards*watches, w.address)
	w.awaitMetric("tagma_subscriptions", shards, w.nodes[0])
	cursor := strings.TrimPrefix(streams[0].await("id: "), "id: ")
	for _, key := range []string{"0/k", "1/k"} {
		_, _, err := table.Put(w.ctx, kv.Put{Key: []byte(key)})
		must(t, err)
	}
	resumed, _ := w.open(http.MethodGet, "/v1/watch?table=t&prefix=0/&cursor="+cursor, "")
	for i, s := range append(streams, resumed) {
		if line := s.await("data: "); !strings.Contains(line, fmt.Sprintf(`"key":"%d/k"`, i%2)) {
			t.Fatalf("watch %d gets %s", i, line)
		}
	}
}

// The watches have different keys, so one of them meets the split through a feed that the other has made.
func TestSharedWatchesOfATableFollowItsSplits(t *testing.T) {
	testenv.FullTier(t)
	w := startWatched(t, Options{})
	w.cluster.Submit(testcluster.Admin(t, w.cluster.Options), &directory.Configure{Name: directory.ShardBytesName, Value: "64KiB"})
	table, err := w.direct.CreateTable(w.ctx, "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 1}})
	must(t, err)
	all, _ := w.open(http.MethodGet, "/v1/watch?table=t", "")
	some, _ := w.open(http.MethodGet, "/v1/watch?table=t&prefix=k", "")
	puts := 0
	put := func() {
		key := fmt.Sprint("k", puts%100)
		_, _, err := table.Put(w.ctx, kv.Put{Key: []byte(key), Value: bytes.Repeat([]byte("v"), 1000)})
		must(t, err)
		for _, s := range []httpLines{all, some} {
			if line := s.await("data: "); !strings.Contains(line, `"key":"`+key+`"`) || !strings.Contains(line, fmt.Sprintf(`"version":%d}`, 1+puts/100)) {
				t.Fatalf("put %d brings %.100s", puts, line)
			}
		}
		puts++
	}
	testcluster.Until(t, "the shard to split", func() bool {
		for range 10 {
			put()
		}
		return len(table.Keyspaces()) > 1
	})
	for range 20 {
		put()
	}
}

// A feed asks for progress itself, so that a heartbeat does not wait for the renewal of its subscription.
func TestHeartbeatsFollowTheChangesOfOtherKeys(t *testing.T) {
	testenv.FullTier(t)
	w := startWatched(t, Options{})
	table, err := w.direct.CreateTable(w.ctx, "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 1}})
	must(t, err)
	plain, _ := w.open(http.MethodGet, "/v1/watch?prefix=quiet", "")
	sharded, _ := w.open(http.MethodGet, "/v1/watch?prefix=quiet&table=t", "")
	w.awaitMetric("tagma_gateway_watchers", 2, w.address)
	_, revision, err := table.Put(w.ctx, kv.Put{Key: []byte("other")})
	must(t, err)
	plain.await(fmt.Sprint("id: ", w.put("other", "")))
	sharded.await(fmt.Sprint("id: ", table.ID(), ".", revision+1))
	for _, f := range w.g.users.allFeeds() {
		testcluster.Until(t, "each feed to ask for progress", func() bool {
			f.mu.Lock()
			defer f.mu.Unlock()
			return f.current != nil && !f.current.refreshed.IsZero()
		})
	}
}

func TestAQuietWatcherIsNotifiedInEveryInterval(t *testing.T) {
	f, s := fed(), &sent{}
	w := &watches{g: &Gateway{quorum: newQuorumMonitor(), o: Options{ProgressInterval: progressEvery}}, feed: f, stream: s, all: map[int64]*watcher{
		0: {next: 4, interest: &interest{}, interval: kv.Key([]byte("k")), WatchCreateRequest: &pb.WatchCreateRequest{ProgressNotify: true}}}}
	_, err := w.deliver(t.Context())
	must(t, err)
	for interval, want := range []int{1, 2, 3} { // the event takes the place of the first
		if must(t, w.progress()); len(s.list) != want {
			t.Errorf("after interval %d, the watcher has had %d responses", interval, len(s.list))
		}
	}
}

func TestTheCancellationOfACompactedWatcherIsAnswered(t *testing.T) {
	w := startWatched(t, Options{})
	w.put("k", "")
	must(t, w.direct.Compact(w.ctx, w.put("k", "")))
	s := w.stream(w.ctx)
	id := s.create(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 1}).WatchId
	if r := s.next(); r.CompactRevision == 0 {
		t.Fatalf("the watcher gets %v", r)
	}
	s.cancel(id)
}

func TestEtcdsGoClientLearnsWhyItsWatcherEnds(t *testing.T) {
	w := startWatched(t, Options{})
	reading := metadata.AppendToOutgoingContext(w.addReader(), rpctypes.MetadataClientAPIVersionKey, "3.7")
	create := &pb.WatchCreateRequest{Key: []byte("a")}
	s := w.stream(reading)
	s.create(create)
	w.permit(kv.RoleRevoke, "a")
	if r, err := s.Recv(); status.Code(err) != codes.Unavailable {
		t.Fatalf("the stream gets %v, %v", r, err)
	}
	s = w.stream(reading)
	must(t, s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
	if r := s.next(); !r.Created || r.CancelReason != rpctypes.ErrGRPCPermissionDenied.Error() {
		t.Errorf("the resumed watcher gets %v", r)
	}
}
