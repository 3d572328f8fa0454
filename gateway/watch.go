package gateway

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/kv"
)

const (
	progressEvery = 10 * time.Second // the default of Options.ProgressInterval
	eventsSize    = 1 << 20          // bytes of events after which a response ends at the latest, with its revision
	fragmentSize  = 3 << 19          // bytes of events in a fragment
	noWatcher     = -1               // identity in answers that are about none, or all
)

type watchServer struct {
	pb.UnimplementedWatchServer
	g *Gateway
}

// watcher is one interval that a stream's client watches.
type watcher struct {
	id       int64
	interval kv.Interval
	interest *interest
	next     int64 // revision of the next event to look at
	created  int64 // revision in the response to its creation
	bare     int64 // revision whose previous pairs were forgotten before it began; 0: none
	busy     bool  // it has had events since the last periodic notifications
	*pb.WatchCreateRequest
}

// watches is one stream. One goroutine sends, so that nothing overtakes anything; it
// waits for a slow client, and reads what that missed when it goes on.
type watches struct {
	g         *Gateway
	who       login
	told      func(error) error
	feed      *feed
	stream    grpc.BidiStreamingServer[pb.WatchRequest, pb.WatchResponse]
	all       map[int64]*watcher
	compacted map[int64]bool // the watchers that a compaction has ended, until the client cancels them; bounded by the budget
	seen      int64          // all watchers have their events up to this revision, except those behind
	behind    []*watcher     // may include cancelled ones
	shared    sharedCheck
	rules     int64 // the version of the access rules at the last check
	nextID    int64
	cursor    cursor

	// A progress request is answered with at least the revision that the gateway had shown by then.
	// These are those of the oldest and the newest request that wait, or 0.
	asked, askedLast int64
	notifyAt         int64 // likewise for the periodic notifications

	recheck <-chan time.Time // set while reauthorize is unfinished
}

func (s *watchServer) Watch(stream grpc.BidiStreamingServer[pb.WatchRequest, pb.WatchResponse]) error {
	who, told := s.g.identify(stream.Context()) // create says if it is nobody
	feed, release := s.g.users.feed(stream.Context(), who)
	defer release()
	w := &watches{g: s.g, who: who, told: told, feed: feed, stream: stream, all: map[int64]*watcher{}, compacted: map[int64]bool{}}
	defer func() {
		for _, one := range w.all {
			feed.forget(one.interest)
		}
	}()
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	requests, done := receive(ctx, cancel, stream.Recv)
	return w.resumable(s.g.users.untilLoginsEnd(ctx, who, func(ctx context.Context) error { return w.run(ctx, requests, done) }))
}

func (w *watches) run(ctx context.Context, requests <-chan *pb.WatchRequest, done func()) error {
	ticker := time.NewTicker(w.g.o.ProgressInterval)
	defer ticker.Stop()
	rules := w.g.quorum.rules.unchanged()
	for {
		behind, err := w.deliver(ctx)
		if err != nil {
			return err
		}
		w.cursor.next.Store(behind + 1)
		news := w.feed.wait(behind)
		select {
		case <-news:
			err = asStatus(ctx, w.feed.ended())
		case <-rules.Done():
			rules = w.g.quorum.rules.unchanged()
			err = w.reauthorize(ctx)
		case <-w.recheck:
			err = w.reauthorize(ctx)
		case <-ticker.C:
			err = w.tick()
		case r, ok := <-requests:
			if !ok {
				requests = nil // the client listens on
				continue
			}
			err = w.handle(ctx, r)
			done()
		case <-ctx.Done():
			return asStatus(ctx, context.Cause(ctx))
		}
		if err != nil {
			return err
		}
	}
}

func (w *watches) handle(ctx context.Context, r *pb.WatchRequest) error {
	switch {
	case r.GetCreateRequest() != nil:
		return w.create(ctx, r.GetCreateRequest())
	case r.GetCancelRequest() != nil:
		return w.cancel(ctx, r.GetCancelRequest().WatchId)
	case r.GetProgressRequest() != nil && len(w.all) > 0:
		w.feed.refresh(refreshPause)
		w.askedLast = w.requestProgress()
		w.asked = cmp.Or(w.asked, w.askedLast)
	}
	return nil
}

func (w *watches) cancel(ctx context.Context, id int64) error {
	var header *pb.ResponseHeader
	if one := w.all[id]; one != nil {
		header = w.g.at(min(one.next-1, max(w.feed.known(), one.created)))
		w.remove(ctx, one)
	} else if w.compacted[id] {
		header = w.g.at(w.g.quorum.shown.Load())
		holds(ctx, -compactedBytes)
		delete(w.compacted, id)
	} else {
		return nil
	}
	return w.send(&pb.WatchResponse{Header: header, WatchId: id, Canceled: true})
}

// requestProgress has the feed advance to the revision that the gateway has shown, and returns that.
func (w *watches) requestProgress() int64 {
	shown := w.g.quorum.shown.Load()
	w.feed.reach(shown)
	return shown
}

func (w *watches) remove(ctx context.Context, one *watcher) {
	holds(ctx, -one.size())
	delete(w.all, one.id)
	w.feed.forget(one.interest)
	if len(w.all) == 0 {
		w.asked, w.notifyAt = 0, 0
	}
}

func (w *watches) send(r *pb.WatchResponse) error { return w.stream.Send(r) }

func (w *watches) create(ctx context.Context, r *pb.WatchCreateRequest) error {
	if len(r.Key) == 0 {
		r.Key = []byte{0}
	}
	keys := interval(r.Key, r.RangeEnd)
	who, told := w.g.identify(ctx)
	header, err := w.authorize(ctx, who, told, keys)
	if err != nil && status.Code(err) != codes.Unavailable && !w.expired(ctx, err) {
		return w.refuse(header, err.Error()) // the stream's other watchers go on
	} else if err != nil {
		return err
	}
	one := &watcher{id: r.WatchId, interval: keys, next: r.StartRevision, WatchCreateRequest: wishes(r)}
	refused := ""
	switch {
	case r.StartRevision < 0:
		refused = rpctypes.ErrCompacted.Error()
	case one.interval.Empty():
		refused = "mvcc: watcher range is empty"
	case one.id != 0 && w.all[one.id] != nil:
		refused = "mvcc: duplicate watch ID provided on the WatchStream"
	}
	if refused != "" {
		return w.refuse(header, refused)
	}
	if one.id == 0 {
		for w.all[w.nextID] != nil {
			w.nextID++
		}
		one.id = w.nextID
		w.nextID++
	}
	return w.start(ctx, one, header.Revision)
}

// start adds a watcher that was authorized at a revision. It confirms the creation only once the feed
// covers the watcher, so that no compaction which follows the confirmation can cancel one that is up to date.
func (w *watches) start(ctx context.Context, one *watcher, now int64) error {
	if len(w.all) == 0 {
		w.cursor.next.Store(now + 1)
	}
	one.interest = w.feed.want(one.interval, one.PrevKv, permit{now, w.rules}, &w.cursor)
	if err := w.awaitCoverage(ctx, one.interest); err != nil {
		w.feed.forget(one.interest)
		return err
	}
	if one.next == 0 {
		now = max(now, one.interest.since-1)
		one.next = now + 1
	}
	if len(w.all) == 0 {
		w.seen = 0 // an idle feed starts anew
	}
	holds(ctx, one.size())
	one.created, w.all[one.id], w.behind = now, one, append(w.behind, one)
	err := w.send(&pb.WatchResponse{Header: w.g.at(now), WatchId: one.id, Created: true})
	if err == nil && one.next <= now { // what others read lately may be forgotten already
		w.feed.reach(now)
		if compacted := w.feed.compacted(ctx, max(one.next-1, 1)); compacted > one.next {
			return w.forgotten(ctx, one, compacted)
		} else if compacted > 0 {
			one.bare = one.next
		}
	}
	return err
}

// awaitCoverage serves the stream's other watchers until the feed has settled an interest.
func (w *watches) awaitCoverage(ctx context.Context, in *interest) error {
	for done := w.seen; ; {
		select {
		case <-in.settled:
			return w.told(in.err)
		case <-ctx.Done():
			return asStatus(ctx, context.Cause(ctx))
		case <-w.feed.wait(done):
		}
		var err error
		if done, err = w.deliver(ctx); err != nil {
			return err
		}
	}
}

// wishes is what a watcher keeps of the request that made it. That may have a million filters,
// and each event would be compared with all.
func wishes(r *pb.WatchCreateRequest) *pb.WatchCreateRequest {
	out := &pb.WatchCreateRequest{PrevKv: r.PrevKv, ProgressNotify: r.ProgressNotify, Fragment: r.Fragment}
	for _, f := range []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT, pb.WatchCreateRequest_NODELETE} {
		if slices.Contains(r.Filters, f) {
			out.Filters = append(out.Filters, f)
		}
	}
	return out
}

// refuse answers a create that makes no watcher.
func (w *watches) refuse(header *pb.ResponseHeader, why string) error {
	return w.send(&pb.WatchResponse{Header: header, WatchId: noWatcher, Created: true, Canceled: true, CancelReason: why})
}

// forgotten cancels a watcher of what is compacted; as with etcd its header has no revision.
func (w *watches) forgotten(ctx context.Context, one *watcher, compacted int64) error {
	if w.remove(ctx, one); !w.compacted[one.id] {
		w.compacted[one.id] = true
		holds(ctx, compactedBytes)
	}
	return w.send(&pb.WatchResponse{Header: w.g.at(0), WatchId: one.id, Canceled: true, CompactRevision: compacted})
}

// deliver sends each watcher its next events, once around, and returns the revision up to
// which all have theirs.
func (w *watches) deliver(ctx context.Context) (done int64, err error) {
	known := w.feed.known()
	if done = known; known > w.seen {
		w.advance(known)
	}
	served := func(one *watcher) bool { return one.next > known || w.all[one.id] != one }
	for _, one := range w.behind {
		for turn := 0; turn < 4 && !served(one); turn++ {
			if err := w.events(ctx, one, known); err != nil {
				return 0, err
			}
		}
		if !served(one) {
			done = min(done, one.next-1)
		}
	}
	w.behind = slices.DeleteFunc(w.behind, served)
	if w.notifyAt != 0 && known >= w.notifyAt {
		if err := w.progress(); err != nil {
			return 0, err
		}
	}
	if w.asked != 0 && done == known && known >= w.asked && !w.ahead(known) { // clients go on from there, also if they know more
		w.asked = 0
		if w.askedLast > known {
			w.asked = w.askedLast
		}
		return done, w.send(&pb.WatchResponse{Header: w.g.at(known), WatchId: noWatcher})
	}
	return done, nil
}

// ahead reports whether a watcher starts after the revision that follows known.
func (w *watches) ahead(known int64) bool {
	for _, one := range w.all {
		if one.next > known+1 {
			return true
		}
	}
	return false
}

// advance moves on the watchers whose keys did not change up to known, and lists the others
// as behind. Among many watchers a quiet one costs a binary search, not a look at each event.
func (w *watches) advance(known int64) {
	const many = 16
	list, first := w.feed.cached(w.seen+1, known)
	indexed := first <= w.seen+1 && len(w.all) >= many
	var changed [][]byte
	for i := 0; indexed && i < len(list); i++ {
		for _, e := range list[i].Events {
			changed = append(changed, e.KV.Key)
		}
	}
	slices.SortFunc(changed, bytes.Compare)
	w.behind = nil
	for _, one := range w.all {
		at, _ := slices.BinarySearchFunc(changed, one.interval.Key, bytes.Compare)
		logged := one.next > max(w.seen, one.interest.since-1) && !one.interest.denied.Load()
		if indexed && logged && (at == len(changed) || !one.interval.Contains(changed[at])) {
			one.next = max(one.next, known+1)
		} else {
			w.behind = append(w.behind, one)
		}
	}
	slices.SortFunc(w.behind, func(a, b *watcher) int { return cmp.Compare(a.id, b.id) })
	w.seen = known
}

// events sends what comes next for one watcher, at most up to a revision, or cancels it if
// that is forgotten.
func (w *watches) events(ctx context.Context, one *watcher, to int64) error {
	list, upTo, err := w.feed.read(ctx, one.interest, one.next, to)
	var code kv.Code
	if errors.As(err, &code) && code == kv.CodeCompacted {
		compacted := w.feed.compacted(ctx, one.next)
		if compacted == 0 {
			return status.Error(codes.Unavailable, "tagma: request timed out") // the client asks again
		}
		return w.forgotten(ctx, one, compacted)
	} else if code == kv.CodeDenied || code == kv.CodeNoRight {
		return w.deny(ctx, one, w.g.at(one.next-1), asStatus(ctx, err))
	} else if err != nil {
		return asStatus(ctx, err)
	}
	var events []*mvccpb.Event
	size, batch := 0, w.feed.batchBytes()
	held := memory.NewHold(ctx)
	defer held.Release()
	for _, r := range list {
		if !concerns(r, one.interval) {
			continue
		} else if err := held.Add(sizeOf(r)); err != nil {
			return err
		}
		for i := range r.Events {
			if e := one.event(&r.Events[i]); e != nil {
				events = append(events, e)
				size += 64 + len(e.Kv.Key) + len(e.Kv.Value) + len(e.PrevKv.GetKey()) + len(e.PrevKv.GetValue())
			}
		}
		if one.next = r.Number + 1; size >= batch {
			return w.sendEvents(one, events)
		}
	}
	one.next = max(one.next, upTo+1)
	return w.sendEvents(one, events)
}

// event is what the watcher wants to know of an event, nil if nothing.
func (one *watcher) event(e *kv.Event) *mvccpb.Event {
	if !one.interval.Contains(e.KV.Key) || slices.Contains(one.Filters, filterOf(e)) {
		return nil
	}
	out := &mvccpb.Event{Kv: pairOf(&e.KV)}
	if e.Deleted {
		out.Type = mvccpb.Event_DELETE
	}
	if one.PrevKv && e.KV.Mod != one.bare {
		out.PrevKv = pairOf(e.Prev)
	}
	return out
}

// filterOf is the filter that leaves the event out.
func filterOf(e *kv.Event) pb.WatchCreateRequest_FilterType {
	if e.Deleted {
		return pb.WatchCreateRequest_NODELETE
	}
	return pb.WatchCreateRequest_NOPUT
}

// sendEvents sends events of whole revisions, in fragments if the client takes them.
func (w *watches) sendEvents(one *watcher, events []*mvccpb.Event) error {
	if len(events) == 0 {
		return nil
	}
	one.busy = true
	header := w.g.at(one.next - 1)
	for one.Fragment {
		n := 0
		for size := 0; n < len(events); n++ {
			size += 64 + len(events[n].Kv.Key) + len(events[n].Kv.Value) + len(events[n].PrevKv.GetValue())
			if n > 0 && size >= fragmentSize {
				break
			}
		}
		if n == len(events) {
			break
		}
		if err := w.send(&pb.WatchResponse{Header: header, WatchId: one.id, Events: events[:n], Fragment: true}); err != nil {
			return err
		}
		events = events[n:]
	}
	return w.send(&pb.WatchResponse{Header: header, WatchId: one.id, Events: events})
}

// tick has the feed advance for the periodic notifications, which deliver sends once it has. If it has
// not since the last tick, they repeat the revision that it knows.
func (w *watches) tick() error {
	if w.notifyAt != 0 {
		if err := w.progress(); err != nil {
			return err
		}
	}
	for _, one := range w.all {
		if one.ProgressNotify {
			w.notifyAt = w.requestProgress()
			break
		}
	}
	return nil
}

// progress tells those who want it and have heard nothing up to where they know all. What
// came since deliver is not theirs yet: on a busy stream there is always something.
func (w *watches) progress() error {
	known := w.feed.known()
	w.notifyAt = 0
	for _, id := range slices.Sorted(maps.Keys(w.all)) {
		one := w.all[id]
		if one.busy {
			one.busy = false
		} else if one.ProgressNotify && one.next <= known+1 {
			if err := w.send(&pb.WatchResponse{Header: w.g.at(one.next - 1), WatchId: id}); err != nil {
				return err
			}
		}
	}
	return nil
}
