package main

import (
	"cmp"
	"context"
	cryptorand "crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tagma-db/tagma/internal/base/async"
)

const (
	objectPrefix   = "/registry/"
	objectPrefixes = 50
	objectBytes    = 3000
	planeCallers   = 64
)

func objectKey(i int) string {
	return fmt.Sprintf("%skind-%02d/object-%05d", objectPrefix, i%objectPrefixes, i)
}

func randomObject() []byte {
	value := make([]byte, objectBytes)
	_, _ = cryptorand.Read(value) // it never fails
	return value
}

// planeLoad is the writers and watchers of a control plane. The first eight bytes of a value are the
// time at which its write began, so a watcher can tell the latency from the event alone.
type planeLoad struct {
	connections []*clientv3.Client
	epoch       time.Time
	revisions   []int64 // by object: that of its last write. Each object has one caller.
	watchers    []*planeWatcher
	uncollected int // writes whose events collectEvents has not yet taken
}

// startPlaneLoad creates the objects, and starts a watcher on each connection that lasts until ctx ends.
func startPlaneLoad(ctx context.Context, connections []*clientv3.Client, objects int) (*planeLoad, error) {
	l := &planeLoad{connections: connections, epoch: time.Now(), revisions: make([]int64, objects)}
	if err := parallel(len(connections), func(caller int) (err error) {
		for first := caller * txnSize; first < objects && err == nil; first += len(connections) * txnSize {
			err = l.create(ctx, connections[caller], first, min(first+txnSize, objects))
		}
		return err
	}); err != nil {
		return nil, err
	}
	for _, c := range connections {
		watch := c.Watch(ctx, objectPrefix, clientv3.WithPrefix(), clientv3.WithRev(slices.Max(l.revisions)+1), clientv3.WithPrevKV(), clientv3.WithProgressNotify())
		w := &planeWatcher{}
		l.watchers = append(l.watchers, w)
		go w.receive(watch, l.epoch)
	}
	// One write shows that every watcher is up to date before the first phase.
	l.uncollected = 1
	if err := l.update(ctx, 0); err != nil {
		return nil, err
	}
	return l, l.collectEvents(ctx, &sample{})
}

func (l *planeLoad) create(ctx context.Context, c *clientv3.Client, first, end int) error {
	var puts []clientv3.Op
	for i := first; i < end; i++ {
		puts = append(puts, clientv3.OpPut(objectKey(i), string(randomObject())))
	}
	reply, err := c.Txn(ctx).Then(puts...).Commit()
	if err != nil {
		return err
	}
	for i := first; i < end; i++ {
		l.revisions[i] = reply.Header.Revision
	}
	return nil
}

// update replaces a random one of the caller's objects, on the condition that it has not changed.
func (l *planeLoad) update(ctx context.Context, caller int) error {
	i := caller + planeCallers*rand.IntN((len(l.revisions)-caller+planeCallers-1)/planeCallers)
	key, value := objectKey(i), randomObject()
	binary.BigEndian.PutUint64(value, uint64(time.Since(l.epoch)))
	reply, err := l.connections[caller%len(l.connections)].Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", l.revisions[i])).
		Then(clientv3.OpPut(key, string(value))).Else(clientv3.OpGet(key)).Commit()
	if err != nil {
		return err
	}
	if !reply.Succeeded {
		return fmt.Errorf("%s is no longer at revision %d, although it has only one writer", key, l.revisions[i])
	}
	l.revisions[i] = reply.Header.Revision
	return nil
}

// write has all callers update objects until the schedule ends.
func (l *planeLoad) write(ctx context.Context, when *schedule, into *sample) error {
	latencies, start := make([][]time.Duration, planeCallers), time.Now()
	err := parallel(planeCallers, func(caller int) error {
		for when.await(ctx, start) {
			began := time.Now()
			if err := l.update(ctx, caller); err != nil {
				return err
			}
			latencies[caller] = append(latencies[caller], time.Since(began))
		}
		return ctx.Err()
	})
	all := slices.Concat(latencies...)
	into.seconds += time.Since(start).Seconds()
	into.latencies, l.uncollected = append(into.latencies, all...), l.uncollected+len(all)
	return err
}

// collectEvents waits until each watcher has one event for each write, and takes their latencies.
func (l *planeLoad) collectEvents(ctx context.Context, into *sample) error {
	for _, w := range l.watchers {
		var latencies []time.Duration
		var failure error
		err := await(ctx, func(context.Context) error {
			w.mu.Lock()
			defer w.mu.Unlock()
			latencies, failure, w.latencies = append(latencies, w.latencies...), w.err, nil
			if len(latencies) < l.uncollected && failure == nil {
				return errors.New("a watcher does not catch up")
			}
			return nil
		})
		if err = cmp.Or(err, failure); err != nil {
			return fmt.Errorf("after %d of %d events: %w", len(latencies), l.uncollected, err)
		}
		if len(latencies) != l.uncollected {
			return fmt.Errorf("a watcher has received %d events for %d writes", len(latencies), l.uncollected)
		}
		into.latencies = append(into.latencies, latencies...)
	}
	l.uncollected = 0
	return nil
}

// planeWatcher records the latencies of one watch.
type planeWatcher struct {
	mu        sync.Mutex
	latencies []time.Duration // not yet collected, in the order of arrival
	err       error           // why the watch has failed
}

func (w *planeWatcher) receive(watch clientv3.WatchChan, epoch time.Time) {
	for response := range watch {
		now := time.Since(epoch)
		w.mu.Lock()
		w.err = cmp.Or(w.err, response.Err())
		for _, e := range response.Events {
			if len(e.Kv.Value) != objectBytes || len(e.PrevKv.GetValue()) != objectBytes {
				w.err = cmp.Or(w.err, fmt.Errorf("the event of revision %d lacks its value or the previous one", e.Kv.ModRevision))
				break
			}
			w.latencies = append(w.latencies, now-time.Duration(binary.BigEndian.Uint64(e.Kv.Value)))
		}
		w.mu.Unlock()
	}
}

// schedule hands out the times of a Poisson process to the callers that are free. Its first time is 0.
type schedule struct {
	rate   float64 // of writes a second; infinite for as many as possible
	length time.Duration

	mu   sync.Mutex
	next time.Duration
}

func newSchedule(rate float64, length time.Duration) *schedule {
	return &schedule{rate: rate, length: length}
}

// await waits for the time of the next write, and returns false if the schedule has ended.
func (s *schedule) await(ctx context.Context, start time.Time) bool {
	s.mu.Lock()
	due := s.next
	s.next += time.Duration(rand.ExpFloat64() / s.rate * float64(time.Second))
	s.mu.Unlock()
	now := time.Since(start)
	if max(due, now) >= s.length {
		return false
	}
	return due <= now || async.Sleep(ctx, due-now)
}

// listObjects reads all objects at one revision, in pages of limit objects, or whole if that is 0.
func listObjects(ctx context.Context, c *clientv3.Client, limit int64, want int) error {
	listed, revision := 0, int64(0)
	for from, more := objectPrefix, true; more; {
		page, err := c.Get(ctx, from, clientv3.WithRange(clientv3.GetPrefixRangeEnd(objectPrefix)), clientv3.WithLimit(limit), clientv3.WithRev(revision))
		if err != nil {
			return err
		}
		for _, object := range page.Kvs {
			if len(object.Value) == objectBytes {
				listed++
			}
			from = string(object.Key) + "\x00"
		}
		revision, more = cmp.Or(revision, page.Header.Revision), page.More
	}
	if listed != want {
		return fmt.Errorf("a list has %d of %d objects", listed, want)
	}
	return nil
}
