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
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/kv"
)

// fed is a feed that knows the revisions 2 to 4, in each of which the key k was put.
func fed() *feed {
	f := feedFrom(2)
	for n := int64(2); n <= 4; n++ {
		f.received(f.current, []client.Revision{{Number: n, Events: []kv.Event{{KV: kv.KV{Key: []byte("k"), Mod: n}}}}}, n)
	}
	return f
}

// feedFrom is a feed without a cluster, whose source covers all keys from a revision on.
func feedFrom(revision int64) *feed {
	f := newFeed(nil, login{}, newBudget(0))
	f.current = &source{coverage: coverage{spans: []changes.Span{{}}}, from: revision, stop: func() {}, fetched: reservation{parent: &f.fetched}}
	f.log.replace(revision, nil, revision-1)
	return f
}

// TestPagesShareAFeed: who watches over HTTP asks the cluster for nothing that the feed
// knows.
func TestPagesShareAFeed(t *testing.T) {
	f, w := fed(), httptest.NewRecorder()
	x := &v1{g: &Gateway{}, w: w, r: httptest.NewRequest(http.MethodGet, "/v1/watch", nil)}
	r, err := f.newReader(t.Context(), kv.Interval{Key: []byte("k")}, 3, permit{revision: 4})
	must(t, err)
	f.end(errors.New("the end"))
	if err := x.endStream(x.follow(t.Context(), r, 4)); err != nil {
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
	w := &watches{g: &Gateway{quorum: newQuorumMonitor()}, feed: f, stream: s, all: map[int64]*watcher{}}
	for id, next := range []int64{5, 8} {
		w.all[int64(id)] = &watcher{id: int64(id), next: next, interest: &interest{}, interval: kv.Interval{Key: []byte("other")}, WatchCreateRequest: &pb.WatchCreateRequest{ProgressNotify: true}}
	}
	if _, err := w.deliver(t.Context()); err != nil {
		t.Fatal(err)
	}
	f.received(f.current, nil, 6)
	if err := w.progress(); err != nil || len(s.list) != 1 || s.list[0].WatchId != 0 || s.list[0].Header.Revision != 4 {
		t.Errorf("told %v, %v; want revision 4", s.list, err)
	}
}

// TestSlowPageHoldsLittle: of what the feed knew, a page that does not read on holds no more
// than it is being told.
func TestSlowPageHoldsLittle(t *testing.T) {
	f, stop := fed(), errors.New("enough")
	f.log.recent[1].Events[0].KV.Value = make([]byte, eventsSize)
	known := weak.Make(&f.log.recent[0])
	err := f.follower(kv.Key([]byte("k")))(t.Context(), 3, func(list []client.Revision) error {
		f.log.recent = nil // as others go on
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
