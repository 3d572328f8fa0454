package gateway

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// addReader enables authentication, with a user "reader" who may read the keys a and b. It returns a
// context for that user's calls. From then on w.direct acts for root.
func (w *watched) addReader() (reading context.Context) {
	auth := pb.NewAuthClient(w.conn)
	w.access(kv.Access{Do: kv.RoleAdd, Role: "reader"})
	for _, user := range []string{"root", "reader"} {
		_, err := auth.UserAdd(w.ctx, &pb.AuthUserAddRequest{Name: user, Password: user})
		must(w, err)
		w.access(kv.Access{Do: kv.UserGrant, User: user, Role: user})
	}
	w.permit(kv.RoleGrant, "a")
	w.permit(kv.RoleGrant, "b")
	w.access(kv.Access{Do: kv.AccessEnable})
	salt, err := w.direct.Login(w.ctx, "root", "root")
	must(w, err)
	w.direct = w.direct.AsLogin("root", salt)
	w.as("reader", func(ctx context.Context, _ string) error {
		reading = ctx
		return nil
	})
	return reading
}

func (w *watched) access(op kv.Access) {
	w.Helper()
	_, err := w.direct.Execute(w.ctx, op)
	must(w, err)
}

func (w *watched) permit(verb kv.Verb, key string) {
	w.Helper()
	w.access(kv.Access{Do: verb, Role: "reader", Permission: kv.Permission{Interval: kv.Key([]byte(key)), Read: verb == kv.RoleGrant}})
}

// The gateway reads the rules once a second, so it usually sees neither change by itself.
func TestABriefLossOfThePermissionDropsNoEvent(t *testing.T) {
	w := startWatched(t, Options{})
	reading := w.addReader()
	other := w.stream(reading)
	other.create(&pb.WatchCreateRequest{Key: []byte("b")})
	for round := range 6 {
		s := w.stream(reading)
		s.create(&pb.WatchCreateRequest{Key: []byte("a")})
		w.permit(kv.RoleRevoke, "a")
		hidden := w.put("a", "")
		if round%2 == 0 { // the feed passes that put while the permission is gone
			other.events(w.put("b", ""))
		}
		w.permit(kv.RoleGrant, "a")
		w.put("a", "")
		switch r := s.next(); {
		case r.Canceled && r.CancelReason != rpctypes.ErrGRPCPermissionDenied.Error():
			t.Fatalf("round %d: the watcher is cancelled with %q", round, r.CancelReason)
		case !r.Canceled && r.Events[0].Kv.ModRevision != hidden:
			t.Fatalf("round %d: the watcher goes on at revision %d, and misses %d", round, r.Events[0].Kv.ModRevision, hidden)
		}
	}
	if events := other.events(w.put("b", "")); len(events) != 1 {
		t.Errorf("the watcher whose permission has stayed gets %v", events)
	}
}

// An operator adds five users a second, while a source polls and so confirms the rules after each read.
func TestSteadyChangesOfTheRulesDoNotStallASource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const changeEvery, roundTrip = 200 * time.Millisecond, 3 * time.Millisecond
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began, confirmed, longest := time.Now(), time.Now(), time.Duration(0)
		status := func(ctx context.Context) (permit, error) {
			<-time.After(roundTrip)
			longest = max(longest, time.Since(confirmed))
			return permit{rules: int64(time.Since(began) / changeEvery)}, ctx.Err()
		}
		err := underSameRules(ctx, 0, status, func(_ int64, confirm func(context.Context) error) error {
			for ; ; confirmed = time.Now() {
				if err := confirm(ctx); err != nil {
					return err
				}
			}
		})
		if !errors.Is(err, context.DeadlineExceeded) || longest > leastFeedPause+3*roundTrip {
			t.Errorf("the source has stalled for %v, and ends with %v", longest, err)
		}
	})
}

func TestHistoryIsReadUnderRulesThatAllowIt(t *testing.T) {
	w := startWatched(t, Options{})
	w.stream(w.addReader()).create(&pb.WatchCreateRequest{Key: []byte("b")})
	f, keys, revision := w.g.users.allFeeds()[0], kv.Key([]byte("a")), w.put("a", "")
	allowed, err := f.check(w.ctx, keys)
	must(t, err)
	in := &interest{interval: keys}
	in.rules.Store(allowed.rules)
	read := func(meanwhile func()) ([]client.Revision, int64, error) {
		return f.history(w.ctx, in, revision, revision, func(int) error {
			meanwhile()
			return nil
		})
	}
	w.permit(kv.RoleRevoke, "a")
	if _, _, err := read(func() {}); !errors.Is(err, kv.CodeDenied) {
		t.Errorf("without the permission, the read returns %v", err)
	}
	if list, next, err := read(func() { w.permit(kv.RoleGrant, "a") }); err != nil || next != revision {
		t.Errorf("if the permission returns during the read, that returns %v up to %d, %v", list, next, err)
	}
	if list, next, err := read(func() {}); err != nil || len(list) != 1 || next != revision+1 {
		t.Errorf("with the permission, the read returns %v up to %d, %v", list, next, err)
	}
}

func TestAWatcherCheckedUnderOlderRulesWaitsForTheNextSource(t *testing.T) {
	keys := kv.Key([]byte("k"))
	f := feedFrom(11)
	defer f.end(context.Canceled)
	f.current.rules = 5
	f.successor = &source{coverage: f.current.coverage, stop: func() {}, fetched: reservation{parent: &f.fetched}}
	if older, same := f.want(keys, false, permit{10, 4}, new(cursor)), f.want(keys, false, permit{10, 5}, new(cursor)); !f.waiting[older] || !f.interests[same] {
		t.Errorf("the watcher of older rules waits: %v, and that of the same rules is admitted: %v", f.waiting[older], f.interests[same])
	}
}

func TestWatchersEndWhenTheirKeyspaceIsDeleted(t *testing.T) {
	w := startWatched(t, Options{})
	s := w.stream(w.ctx)
	s.create(&pb.WatchCreateRequest{Key: []byte("k")})
	s.events(w.put("k", ""))
	w.cluster.Submit(testcluster.Admin(t, w.cluster.Options), &directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: []byte(client.DefaultKeyspace)})
	if r := s.next(); !r.Canceled || r.CompactRevision == 0 {
		t.Fatalf("the watcher gets %v", r)
	}
	s.create(&pb.WatchCreateRequest{Key: []byte("k")})
	if events := s.events(w.put("k", "")); len(events) != 1 {
		t.Errorf("a new watcher gets %v", events)
	}
}

// A replica allows a client key at least 1 MiB, and a feed has two subscriptions during a handover.
func TestOneUserLeavesHalfOfTheSubscriptionMemory(t *testing.T) {
	w := startWatched(t, Options{})
	var interests []*interest
	for i := range 2 * subscription.MaxRanges {
		interests = append(interests, &interest{keys: spanOf(kv.Key(fmt.Appendf(nil, "%04d%s", i, strings.Repeat("k", subscription.MaxBoundBytes))))})
	}
	ctx, cancel := context.WithCancel(w.ctx)
	selection := client.Selection{Ranges: coverage{}.with(interests).intervals(), Progress: new(client.Progress)}
	ended := make(chan error)
	go func() {
		ended <- w.direct.FollowOf(ctx, w.put("k", "")+1, selection, func([]client.Revision, int64) error { return nil })
	}()
	w.awaitMetric("tagma_subscriptions", 1, w.nodes[0])
	if bytes := w.metric("tagma_subscription_bytes", w.nodes[0]); 2*bytes > 512<<10 {
		t.Errorf("a feed's largest subscription takes %d bytes", bytes)
	}
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("the feed has ended with %v", err)
	}
}

// A stream with many watchers moves the quiet ones on without a read. A denied one only seems quiet.
func TestADeniedWatcherAmongManyDoesNotMoveOn(t *testing.T) {
	w := &watches{feed: fed(), all: map[int64]*watcher{}, seen: 1}
	for id := range int64(100) {
		w.all[id] = &watcher{id: id, next: 2, interest: &interest{}, interval: kv.Key([]byte("quiet"))}
	}
	denied := w.all[7]
	denied.interest.denied.Store(true)
	if w.advance(4); len(w.behind) != 1 || denied.next != 2 {
		t.Errorf("%d watchers are behind, and the denied one goes on from revision %d", len(w.behind), denied.next)
	}
}
