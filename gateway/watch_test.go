package gateway

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"runtime"
	"testing"
	"weak"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// fed is a feed that knows the revisions 2 to 4, in each of which the key k was put.
func fed() *feed {
	f := emptyFeed(newBudget(0))
	f.first, f.revision = 2, 4
	for n := f.first; n <= f.revision; n++ {
		f.recent = append(f.recent, client.Revision{Number: n, Events: []kv.Event{{KV: kv.KV{Key: []byte("k"), Mod: n}}}})
	}
	return f
}

// TestPagesShareAFeed: who watches over HTTP asks the cluster for nothing that the feed
// knows, and there are not more of them than a feed allows.
func TestPagesShareAFeed(t *testing.T) {
	f, w := fed(), httptest.NewRecorder()
	x := &v1{g: &Gateway{}, w: w, r: httptest.NewRequest(http.MethodGet, "/v1/watch", nil)}
	f.end(errors.New("the end"))
	if err := x.endStream(x.follow(t.Context(), f, kv.Interval{Key: []byte("k")}, 3, 4)); err != nil {
		t.Error(err)
	}
	const want = `: revision 4
id: 2

id: 3
data: [{"create":0,"key":"k","mod":3,"value":"","version":0}]

id: 4
data: [{"create":0,"key":"k","mod":4,"value":"","version":0}]

event: error
data: {"error":"the end"}

`
	if got := w.Body.String(); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}

	f = fed()
	f.pages.Store(maxWatchers)
	f.streams = 1
	x.g.users.feeds = map[login]*feed{{}: f}
	var refused *refusal
	if err := x.watch(); !errors.As(err, &refused) || refused.code != http.StatusTooManyRequests {
		t.Errorf("one watcher more: %v", err)
	}
}

// sent is what a stream's client was sent.
type sent struct {
	grpc.BidiStreamingServer[pb.WatchRequest, pb.WatchResponse]
	list []*pb.WatchResponse
}

func (s *sent) Send(r *pb.WatchResponse) error {
	s.list = append(s.list, r)
	return nil
}

// TestProgressOfABusyStream: who hears nothing is told how far it is, though more has
// happened by then; who begins later is told nothing yet.
func TestProgressOfABusyStream(t *testing.T) {
	f, s := fed(), &sent{}
	w := &watches{g: &Gateway{}, feed: f, stream: s, all: map[int64]*watcher{}}
	for id, next := range []int64{5, 8} {
		w.all[int64(id)] = &watcher{id: int64(id), next: next, interval: kv.Interval{Key: []byte("other")}, WatchCreateRequest: &pb.WatchCreateRequest{ProgressNotify: true}}
	}
	if _, err := w.deliver(t.Context()); err != nil {
		t.Fatal(err)
	}
	f.add(6, nil, false, false)
	if err := w.progress(); err != nil || len(s.list) != 1 || s.list[0].WatchId != 0 || s.list[0].Header.Revision != 4 {
		t.Errorf("told %v, %v; want revision 4", s.list, err)
	}
}

// TestSlowPageHoldsLittle: of what the feed knew, a page that does not read on holds no more
// than it is being told.
func TestSlowPageHoldsLittle(t *testing.T) {
	f, stop := fed(), errors.New("enough")
	f.recent[1].Events[0].KV.Value = make([]byte, eventsSize)
	known := weak.Make(&f.recent[0])
	err := f.follow(t.Context(), 3, func(list []client.Revision) error {
		f.recent = nil // as others go on
		runtime.GC()
		if len(list) != 1 || list[0].Number != 3 || known.Value() != nil {
			t.Errorf("it is told %d revisions, and holds the first: %v", len(list), known.Value() != nil)
		}
		return stop
	})
	if !errors.Is(err, stop) {
		t.Error(err)
	}
}
