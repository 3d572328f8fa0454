package clients

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// TestEvents delivers EVENTS events, summed over many watchers, while one replica lies:
// every put makes one revision, so each watcher must see revision after revision, and be
// told of none before its events.
func TestEvents(t *testing.T) {
	conn := dial(t, startTagma(t, liar...))
	const streams, watchers, writers = 4, 50, 32
	puts := max(amount("EVENTS", 100_000)/(streams*watchers), writers)
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()

	var reading, ready sync.WaitGroup
	last := int64(1 + puts)
	for range streams {
		ready.Add(1)
		reading.Go(func() {
			if err := readAll(ctx, conn, watchers, last, ready.Done); err != nil {
				t.Error(err)
				cancel()
			}
		})
	}
	ready.Wait()
	var writing sync.WaitGroup
	store := pb.NewKVClient(conn)
	for w := range writers {
		writing.Go(func() {
			for i := w; i < puts; i += writers {
				if _, err := store.Put(ctx, &pb.PutRequest{Key: fmt.Appendf(nil, "key %d", i%1000), Value: make([]byte, 100)}); err != nil {
					t.Errorf("put: %v", err)
					return
				}
			}
		})
	}
	writing.Wait()
	reading.Wait()
	t.Logf("%d events to each of %d watchers", puts, streams*watchers)
}

// readAll reads one stream with several watchers until each has seen the last revision.
func readAll(ctx context.Context, conn grpc.ClientConnInterface, watchers int, last int64, ready func()) error {
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		return err
	}
	next := make([]int64, watchers)
	created, open := 0, watchers
	for id := range next {
		next[id] = 2
		create := &pb.WatchCreateRequest{Key: []byte("key"), RangeEnd: []byte("kez"), StartRevision: 2, WatchId: int64(id + 1)}
		if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}); err != nil {
			return err
		}
	}
	progress := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
	for n := 0; open > 0; n++ {
		if n%100 == 99 {
			if err := stream.Send(progress); err != nil {
				return err
			}
		}
		r, err := stream.Recv()
		if err != nil {
			return fmt.Errorf("%d watchers are not through: %w", open, err)
		}
		if r.WatchId == -1 {
			if behind := slices.Min(next); behind <= r.Header.Revision {
				return fmt.Errorf("told of revision %d before the events of %d", r.Header.Revision, behind)
			}
			if ahead := slices.Max(next) - 1; ahead > r.Header.Revision {
				return fmt.Errorf("told of revision %d after the events of %d", r.Header.Revision, ahead)
			}
			continue
		}
		if r.Created {
			if created++; created == watchers {
				ready()
			}
			continue
		}
		want := &next[r.WatchId-1]
		for _, e := range r.Events {
			if e.Kv.ModRevision != *want {
				return fmt.Errorf("watcher %d gets revision %d, not %d", r.WatchId, e.Kv.ModRevision, *want)
			}
			if *want++; *want > last {
				open--
			}
		}
	}
	return nil
}

// TestProgressWaits: who begins in the future is told of no progress before, or would begin
// anew too early.
func TestProgressWaits(t *testing.T) {
	c := open(t, startTagma(t))
	const from = 10
	events := c.Watch(t.Context(), "k", clientv3.WithRev(from), clientv3.WithCreatedNotify())
	<-events
	check(t, c.RequestProgress(t.Context()))
	for range from {
		_, err := c.Put(t.Context(), "k", "")
		check(t, err)
	}
	for next := int64(from); next <= from+1; {
		r := <-events
		if check(t, r.Err()); r.Header.Revision < from-1 {
			t.Fatalf("told of revision %d", r.Header.Revision)
		}
		for _, e := range r.Events {
			if e.Kv.ModRevision != next {
				t.Fatalf("revision %d, not %d", e.Kv.ModRevision, next)
			}
			next++
		}
	}
}

// TestPreviousValues: who wants to know what was there before joins others who do not, while
// much is written.
func TestPreviousValues(t *testing.T) {
	c := open(t, startTagma(t))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var writing sync.WaitGroup
	defer writing.Wait()
	for range 8 {
		writing.Go(func() {
			for ctx.Err() == nil {
				c.Put(ctx, "k", "v")
			}
		})
	}
	<-c.Watch(ctx, "k")
	for id := range 3 {
		seen := 0
		for r := range c.Watch(context.WithValue(ctx, &seen, id), "k", clientv3.WithPrevKV()) {
			check(t, r.Err())
			for _, e := range r.Events {
				if e.PrevKv == nil || e.PrevKv.Version != e.Kv.Version-1 {
					t.Fatalf("%v follows %v", e.Kv, e.PrevKv)
				}
			}
			if seen += len(r.Events); seen > 1000 {
				break
			}
		}
	}
	cancel()
}

// TestCompactionOfThePresent: a watcher that is up to date misses nothing, however soon what
// happens is forgotten.
func TestCompactionOfThePresent(t *testing.T) {
	const writers = 20
	puts := int(testenv.Runs(400))
	for _, address := range []string{startEtcd(t), startTagma(t)} {
		c := open(t, address)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		events := c.Watch(ctx, "k", clientv3.WithCreatedNotify())
		<-events
		_, err := c.Put(ctx, "k", "")
		check(t, err)
		<-events // only now is the watcher known to be up to date
		var writing sync.WaitGroup
		for range writers {
			writing.Go(func() {
				for i := range puts {
					r, err := c.Put(ctx, "k", "")
					if err != nil {
						t.Error(err)
						return
					}
					if i%3 == 0 {
						c.Compact(ctx, r.Header.Revision) // another may have been sooner
					}
				}
			})
		}
		seen := 0
		for seen < writers*puts {
			r, open := <-events
			if !open || r.Err() != nil {
				t.Errorf("%s: the watch ends after %d events: %v", address, seen, r.Err())
				break
			}
			seen += len(r.Events)
		}
		writing.Wait()
	}
}
