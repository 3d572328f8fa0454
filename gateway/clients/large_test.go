package clients

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"google.golang.org/protobuf/proto"
)

// runAndImport is runHeavy that also imports the etcd's final state into a cluster with the
// default settings. The scenario returns the older revisions to compare.
func runAndImport(t *testing.T, setup heavySetup, scenario func(*testing.T, *heavyServer) []int64) {
	runHeavy(t, setup, func(t *testing.T, s *heavyServer) {
		revisions := scenario(t, s)
		if s.name == "etcd" && heavyPercent > 0 {
			target := heavySetup{}.start(t, "tagma")
			m := &migration{T: t, ctx: t.Context(), cli: cli{target.dir}, keyspace: "default", source: s.Client, target: target.Client}
			m.runImport(0, "restored")
			m.compare(revisions...)
		}
	})
}

// watchPrefix returns once the watcher exists. It ends with the test, or after five minutes.
func (s *heavyServer) watchPrefix(t *testing.T, prefix string, options ...clientv3.OpOption) clientv3.WatchChan {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	return s.Watch(ctx, prefix, append(options, clientv3.WithPrefix())...)
}

// wantFilled checks that pairs are all that fill has put.
func wantFilled(t *testing.T, pairs []*mvccpb.KeyValue, prefix string, count, size int) {
	t.Helper()
	if len(pairs) != count {
		t.Fatalf("%d pairs, want %d", len(pairs), count)
	}
	for i, p := range pairs {
		if string(p.GetKey()) != heavyKey(prefix, i) || string(p.GetValue()) != heavyValue(i, size) {
			t.Fatalf("pair %d is %.40q with %d bytes", i, p.GetKey(), len(p.GetValue()))
		}
	}
}

// wantDeleted checks that one response reports the deletion of all keys in one revision, and
// returns their previous pairs.
func wantDeleted(t *testing.T, events clientv3.WatchChan, prefix string, count int) (prev []*mvccpb.KeyValue) {
	t.Helper()
	r := <-events
	if len(r.Events) != count {
		t.Fatalf("%d events, want %d: %v", len(r.Events), count, r.Err())
	}
	for i, e := range r.Events {
		if e.Type != mvccpb.Event_DELETE || string(e.Kv.Key) != heavyKey(prefix, i) || e.Kv.ModRevision != r.Events[0].Kv.ModRevision {
			t.Fatalf("event %d is %v of %.40q at revision %d", i, e.Type, e.Kv.Key, e.Kv.ModRevision)
		}
		prev = append(prev, e.PrevKv)
	}
	return prev
}

func (s *heavyServer) wantCount(t *testing.T, prefix string, revision int64, want int) {
	t.Helper()
	r, err := s.Get(t.Context(), prefix, clientv3.WithPrefix(), clientv3.WithCountOnly(), clientv3.WithRev(revision))
	if check(t, err); r.Count != int64(want) {
		t.Fatalf("%d keys at revision %d, want %d", r.Count, revision, want)
	}
}

// TestHeavyData runs scenarios that each use their own keys and return a revision that has them.
func TestHeavyData(t *testing.T) {
	runAndImport(t, heavySetup{}, func(t *testing.T, s *heavyServer) (revisions []int64) {
		for _, c := range []struct {
			name string
			run  func(*testing.T) int64
		}{
			{"delete", s.deletePrefix}, {"revoke", s.revokeLease}, {"prev", s.previousValues},
			{"resume", s.resumeQuietWatchers}, {"watchers", s.manyWatchers}, {"list", s.listConcurrently},
		} {
			t.Run(c.name, func(t *testing.T) { revisions = append(revisions, c.run(t)) })
		}
		return revisions
	})
}

func (s *heavyServer) deletePrefix(t *testing.T) int64 {
	const prefix = "/registry/events/"
	count := heavySize(2500, 100_000)
	filled := s.fill(t, prefix, count, 16)
	events := s.watchPrefix(t, prefix)
	s.measure(t, fmt.Sprintf("delete %d keys and watch it", count), func() {
		began := time.Now()
		r, err := s.Delete(t.Context(), prefix, clientv3.WithPrefix())
		if check(t, err); r.Deleted != int64(count) {
			t.Fatalf("deleted %d keys", r.Deleted)
		}
		t.Logf("%-5s the delete alone: %.2f s", s.name, time.Since(began).Seconds())
		s.wantCount(t, prefix, 0, 0)
		wantDeleted(t, events, prefix, count)
	})
	s.wantCount(t, prefix, filled, count)
	return filled
}

func (s *heavyServer) revokeLease(t *testing.T) int64 {
	count := heavySize(420, 100_000)
	prefix := "leased/" + strings.Repeat("k", 3_300_000/count) // the keys exceed one answer, and one request
	lease, err := s.Grant(t.Context(), 3600)
	check(t, err)
	filled := s.fill(t, prefix, count, 16, clientv3.WithLease(lease.ID))
	r, err := s.TimeToLive(t.Context(), lease.ID, clientv3.WithAttachedKeys())
	if check(t, err); len(r.Keys) != count {
		t.Fatalf("the lease lists %d keys", len(r.Keys))
	}
	events := s.watchPrefix(t, prefix)
	s.measure(t, fmt.Sprintf("revoke a lease of %d keys and watch it", count), func() {
		_, err := s.Revoke(t.Context(), lease.ID)
		check(t, err)
		s.wantCount(t, prefix, 0, 0)
		wantDeleted(t, events, prefix, count)
	})
	return filled
}

func (s *heavyServer) previousValues(t *testing.T) int64 {
	const prefix, size = "prev/", 5 << 10
	count := heavySize(450, 6500)
	filled := s.fill(t, prefix, count, size)
	events := s.watchPrefix(t, prefix, clientv3.WithPrevKV())
	s.measure(t, fmt.Sprintf("delete %d values of 5 KiB with PrevKV in answer and watch", count), func() {
		r, err := s.Delete(t.Context(), prefix, clientv3.WithPrefix(), clientv3.WithPrevKV())
		check(t, err)
		wantFilled(t, r.PrevKvs, prefix, count, size)
		wantFilled(t, wantDeleted(t, events, prefix, count), prefix, count, size)
	})
	return filled
}

func (s *heavyServer) resumeQuietWatchers(t *testing.T) int64 {
	const watchers = 100
	others := heavySize(100, 20_000)
	from := s.fill(t, "quiet/", watchers, 8) + 1
	s.fill(t, "busy/", others, 1000)
	last := s.fill(t, "quiet/", watchers, 8)
	s.measure(t, fmt.Sprintf("resume %d quiet watchers behind %d kB", watchers, others), func() {
		var all []clientv3.WatchChan
		for i := range watchers {
			all = append(all, s.watchPrefix(t, heavyKey("quiet/", i), clientv3.WithRev(from)))
		}
		for i, events := range all {
			if r := <-events; len(r.Events) != 1 || r.Events[0].Kv.ModRevision != last || string(r.Events[0].Kv.Key) != heavyKey("quiet/", i) {
				t.Fatalf("watcher %d: %v, %v", i, r.Events, r.Err())
			}
		}
	})
	return last
}

func (s *heavyServer) manyWatchers(t *testing.T) int64 { return s.watchEach(t, heavySize(50, 12_000)) }

func (s *heavyServer) watchEach(t *testing.T, count int) (filled int64) {
	var all []clientv3.WatchChan
	s.measure(t, fmt.Sprintf("create %d watchers on one stream", count), func() {
		for i := range count {
			all = append(all, s.watchPrefix(t, heavyKey("many/", i)))
		}
	})
	s.measure(t, "send each an event", func() {
		filled = s.fill(t, "many/", count, 8)
		for i, events := range all {
			if r := <-events; len(r.Events) != 1 || string(r.Events[0].Kv.Key) != heavyKey("many/", i) {
				t.Fatalf("watcher %d: %v, %v", i, r.Events, r.Err())
			}
		}
	})
	return filled
}

func (s *heavyServer) listConcurrently(t *testing.T) int64 {
	const prefix, size, callers = "list/", 5000, 4
	count := heavySize(200, 30_000)
	filled := s.fill(t, prefix, count, size)
	var lists [callers]*clientv3.GetResponse
	var errs [callers]error
	s.measure(t, fmt.Sprintf("%d callers each list %d MB", callers, count*size/1e6), func() {
		var group sync.WaitGroup
		for i := range callers {
			c := s.connect(t)
			group.Go(func() { lists[i], errs[i] = c.Get(t.Context(), prefix, clientv3.WithPrefix()) })
		}
		group.Wait()
	})
	for i, list := range lists {
		check(t, errs[i])
		wantFilled(t, list.Kvs, prefix, count, size)
	}

	return filled
}

// transcript compares each server's answers with those of the first, which is etcd.
type transcript map[string][sha256.Size]byte

func (want transcript) txn(t *testing.T, s *heavyServer, name string, ops ...clientv3.Op) int64 {
	t.Helper()
	r, err := s.Txn(t.Context()).Then(ops...).Commit()
	check(t, err)
	r.Header = &pb.ResponseHeader{Revision: r.Header.Revision}
	raw, err := proto.Marshal((*pb.TxnResponse)(r))
	check(t, err)
	if sum, known := want[name]; !known {
		want[name] = sha256.Sum256(raw)
	} else if sum != sha256.Sum256(raw) {
		t.Errorf("%s: the answer of %d bytes differs from etcd's", name, len(raw))
	}
	return r.Header.Revision
}

func manyPuts(count int) (puts []clientv3.Op) {
	for i := range count {
		puts = append(puts, clientv3.OpPut(heavyKey("ops/", i), "v"))
	}
	return puts
}

func (s *heavyServer) wantRefused(t *testing.T, ops, bytes int) {
	t.Helper()
	if _, err := s.Txn(t.Context()).Then(manyPuts(ops)...).Commit(); !errors.Is(err, rpctypes.ErrTooManyOps) {
		t.Errorf("%d operations: %v", ops, err)
	}
	if _, err := s.Put(t.Context(), "k", heavyValue(0, bytes)); !errors.Is(err, rpctypes.ErrRequestTooLarge) {
		t.Errorf("a value of %d bytes: %v", bytes, err)
	}
}

func TestHeavyTransactions(t *testing.T) {
	want := transcript{}
	runAndImport(t, heavySetup{}, func(t *testing.T, s *heavyServer) []int64 {
		s.wantRefused(t, 129, 3<<19)
		want.txn(t, s, "largest value", clientv3.OpPut("k", heavyValue(0, 3<<19-64)))
		var nested []clientv3.Op
		for puts := range slices.Chunk(manyPuts(300), 3) {
			nested = append(nested, clientv3.OpTxn(nil, puts, nil))
		}
		want.txn(t, s, "nested", nested...)

		filled := s.fill(t, "t/", heavySize(25, 200), 100_000)
		all, prev := clientv3.WithPrefix(), clientv3.WithPrevKV()
		key := func(i int) string { return heavyKey("t/", i) }
		want.txn(t, s, "reads", clientv3.OpGet("t/", all), clientv3.OpGet(key(1)))
		want.txn(t, s, "reads between writes", clientv3.OpPut(key(1), "new", prev), clientv3.OpGet("t/", all),
			clientv3.OpDelete(key(2), clientv3.WithRange(key(4))), clientv3.OpPut("t/new", "v"),
			clientv3.OpGet("t/", all, clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend), clientv3.WithLimit(5)),
			clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut(key(5), "", clientv3.WithIgnoreValue()), clientv3.OpGet("t/", all, clientv3.WithMinModRev(filled+1))}, nil),
			clientv3.OpGet(key(2), clientv3.WithRev(filled)), clientv3.OpDelete(key(6)))
		want.txn(t, s, "previous values", clientv3.OpPut("k", "", prev), clientv3.OpDelete(key(7), prev), clientv3.OpDelete("t/", all, prev))
		return []int64{filled}
	})
}

func raiseEtcdLimits(cfg *embed.Config) { cfg.MaxTxnOps, cfg.MaxRequestBytes = 10_000, 3400<<10 }

func TestHeavyRaisedLimits(t *testing.T) {
	const size = 3 << 20
	want := transcript{}
	setup := heavySetup{etcd: raiseEtcdLimits, demo: []string{"--set", "max-txn-ops=10000", "--set", "max-request-bytes=3200KiB"}}
	runAndImport(t, setup, func(t *testing.T, s *heavyServer) []int64 {
		s.wantRefused(t, 10_001, 3500<<10)
		puts, key := manyPuts(heavySize(129, 10_000)), heavyKey("large/", 0)
		want.txn(t, s, "many operations", puts...)
		first := s.fill(t, "large/", 1, size)
		second := want.txn(t, s, "large value", clientv3.OpPut(key, heavyValue(0, size), clientv3.WithPrevKV()), clientv3.OpGet(key))
		r := <-s.watchPrefix(t, "large/", clientv3.WithRev(second), clientv3.WithPrevKV())
		if len(r.Events) != 1 {
			t.Fatalf("%d events: %v", len(r.Events), r.Err())
		}
		for _, pair := range []*mvccpb.KeyValue{r.Events[0].Kv, r.Events[0].PrevKv} {
			wantFilled(t, []*mvccpb.KeyValue{pair}, "large/", 1, size)
		}
		s.measure(t, fmt.Sprintf("a transaction of %d puts", len(puts)), func() {
			_, err := s.Txn(t.Context()).Then(puts...).Commit()
			check(t, err)
		})
		s.measure(t, "put and get 3 MiB", func() {
			s.fill(t, "large/", 1, size)
			r, err := s.Get(t.Context(), key)
			check(t, err)
			wantFilled(t, r.Kvs, "large/", 1, size)
		})
		return []int64{first, second}
	})
}
