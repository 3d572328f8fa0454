package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tagma-db/tagma/internal/base/async"
)

const (
	distantValue, longValue = 1000, 64_000 // bytes
	listedItems             = 10           // in a range or a query
	writesPerSecond         = 200          // beside a busy read
	distantCallers          = 1024

	listedPrefix = "listed/"
	longKey      = "long"
	ownedTable   = "owned" // has the owner as its partition key, and no index
	listedOwner  = "listed"
)

// siteCall is one operation of a site's client. It checks the size of what it reads.
type siteCall func(c site, ctx context.Context) error

func randomPair() pair {
	key := keyOf(rand.Int())
	return pair{key, sizedValueOf(key, 0, distantValue)}
}

func (c site) put(ctx context.Context) error {
	p := randomPair()
	_, err := c.etcd.Put(ctx, string(p.key), string(p.value))
	return err
}

func (c site) putItem(ctx context.Context) error {
	return c.dynamo.putItem(ctx, plainTable, dynamoItem{randomPair(), listedOwner})
}

// putOwnedItem writes to the table that query reads, but for another owner.
func (c site) putOwnedItem(ctx context.Context) error {
	return c.dynamo.putItem(ctx, ownedTable, dynamoItem{randomPair(), fmt.Sprint(rand.Int())})
}

func (c site) putContendedItem(ctx context.Context) error {
	return c.dynamo.putItem(ctx, plainTable, dynamoItem{pairOf(listedItems, rand.Uint64()), listedOwner})
}

func (c site) get(ctx context.Context) error { return c.read(ctx, listedPrefix+"0", valueSize) }

func (c site) getLong(ctx context.Context) error { return c.read(ctx, longKey, longValue) }

func (c site) serializableRange(ctx context.Context) error {
	return c.read(ctx, listedPrefix, listedItems*valueSize, clientv3.WithPrefix(), clientv3.WithSerializable())
}

func (c site) read(ctx context.Context, key string, want int, options ...clientv3.OpOption) error {
	reply, err := c.etcd.Get(ctx, key, options...)
	if err != nil {
		return err
	}
	size := 0
	for _, found := range reply.Kvs {
		size += len(found.Value)
	}
	return expectCount("bytes", size, want)
}

func (c site) getItem(ctx context.Context) error {
	data, err := c.dynamo.getItem(ctx, plainTable, keyOf(0))
	if err != nil {
		return err
	}
	return expectCount("bytes", len(data), valueSize)
}

func (c site) query(ctx context.Context) error {
	items, err := c.dynamo.query(ctx, ownedTable, nil, listedOwner)
	if err != nil {
		return err
	}
	return expectCount("items", items, listedItems)
}

func expectCount(what string, got, want int) error {
	if got != want {
		return fmt.Errorf("the answer has %d %s, and should have %d", got, what, want)
	}
	return nil
}

// fillKeys writes what the reads of etcd's API expect.
func (c site) fillKeys(ctx context.Context) error {
	puts := []clientv3.Op{clientv3.OpPut(longKey, string(sizedValueOf(nil, 0, longValue)))}
	for i := range listedItems {
		puts = append(puts, clientv3.OpPut(fmt.Sprint(listedPrefix, i), string(pairOf(i, 0).value)))
	}
	_, err := c.etcd.Txn(ctx).Then(puts...).Commit()
	return err
}

// fillTables does the same for DynamoDB's API.
func (c site) fillTables(ctx context.Context) error {
	const owned = `"KeySchema":[{"AttributeName":"owner","KeyType":"HASH"},{"AttributeName":"id","KeyType":"RANGE"}],` +
		`"AttributeDefinitions":[{"AttributeName":"id","AttributeType":"S"},{"AttributeName":"owner","AttributeType":"S"}]`
	for table, definition := range map[string]string{plainTable: dynamoTables[plainTable], ownedTable: owned} {
		if err := c.dynamo.createTable(ctx, table, definition); err != nil {
			return err
		}
		if err := parallel(listedItems, func(i int) error { return c.dynamo.putItem(ctx, table, dynamoItem{pairOf(i, 0), listedOwner}) }); err != nil {
			return err
		}
	}
	return nil
}

// siteSamples is the outcome of one load. Only loads that saturate the system go on after a failure.
type siteSamples struct {
	mu      sync.Mutex
	bySite  []sample
	failed  int
	seconds float64
	unpaced bool    // the callers never pause, so the rate of calls is the system's
	crossed float64 // bytes, beyond those of an idle system
}

// time adds the latency of a call, if that succeeds.
func (x *siteSamples) time(ctx context.Context, s *spread, at int, call siteCall) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	began := time.Now()
	err := call(s.clients[at], ctx)
	took := time.Since(began)
	x.mu.Lock()
	defer x.mu.Unlock()
	if err == nil {
		x.bySite[at].latencies = append(x.bySite[at].latencies, took)
	}
	return err
}

// countFailure notes the error of a call, unless the load has ended it.
func (x *siteSamples) countFailure(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		x.mu.Lock()
		x.failed++
		x.mu.Unlock()
		async.Sleep(ctx, 10*time.Millisecond)
	}
}

// measure runs a load, and notes its duration and its traffic.
func (s *spread) measure(load func(*siteSamples) error) (*siteSamples, error) {
	x, began := &siteSamples{bySite: make([]sample, len(s.sites))}, time.Now()
	before, err := s.network.Sent()
	if err != nil {
		return nil, err
	}
	if err := load(x); err != nil {
		return nil, err
	}
	after, err := s.network.Sent()
	x.seconds = time.Since(began).Seconds()
	x.crossed = max(float64(after-before)-s.idleRate*x.seconds, 0)
	return x, err
}

// measureIdling waits for the checkpoint that follows the last write, and then sets idleRate.
func (s *spread) measureIdling(ctx context.Context, turn time.Duration) error {
	async.Sleep(ctx, time.Second+2*s.longest())
	x, err := s.measure(func(*siteSamples) error {
		async.Sleep(ctx, turn/4)
		return ctx.Err()
	})
	if err == nil {
		s.idleRate = x.crossed / x.seconds
	}
	return err
}

// loneWrites has one write under way at a time, and lets all replicas finish it before the next.
func (s *spread) loneWrites(ctx context.Context, _ time.Duration, call siteCall) (*siteSamples, error) {
	const each = 5
	if err := s.warmUp(ctx, call); err != nil {
		return nil, err
	}
	return s.measure(func(x *siteSamples) error {
		for i := range each * len(s.sites) {
			async.Sleep(ctx, s.longest()/2)
			if err := x.time(ctx, s, i/each, call); err != nil {
				return err
			}
		}
		return nil
	})
}

// warmUp lets each gateway learn its routes and the distances of the replicas.
func (s *spread) warmUp(ctx context.Context, call siteCall) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return parallel(len(s.sites), func(at int) error {
		for range 3 {
			if err := call(s.clients[at], ctx); err != nil {
				return err
			}
		}
		return nil
	})
}

// reads has one caller in each site, and all make the same number of calls.
func (s *spread) reads(ctx context.Context, turn time.Duration, call siteCall) (*siteSamples, error) {
	if err := s.warmUp(ctx, call); err != nil {
		return nil, err
	}
	return s.measure(func(x *siteSamples) error {
		for end := time.Now().Add(turn / 4); len(x.bySite[0].latencies) < 5 || time.Now().Before(end); {
			if err := parallel(len(s.sites), func(at int) error { return x.time(ctx, s, at, call) }); err != nil {
				return err
			}
			async.Sleep(ctx, 10*time.Millisecond)
		}
		return nil
	})
}

// siteLoad is a way to repeat a call. Its duration is a multiple of turn.
type siteLoad func(s *spread, ctx context.Context, turn time.Duration, call siteCall) (*siteSamples, error)

// readsBeside is reads, while the sites in turn begin writes at a fixed rate.
func readsBeside(write siteCall) siteLoad {
	return func(s *spread, ctx context.Context, turn time.Duration, call siteCall) (*siteSamples, error) {
		writing, stop := context.WithCancel(ctx)
		var writers sync.WaitGroup
		writes := &siteSamples{bySite: make([]sample, len(s.sites))}
		writers.Go(func() {
			for i, began := 0, time.Now(); async.Sleep(writing, time.Until(began.Add(time.Duration(i)*time.Second/writesPerSecond))); i++ {
				writers.Go(func() { writes.countFailure(ctx, writes.time(ctx, s, i%len(s.sites), write)) })
			}
		})
		async.Sleep(ctx, turn/10)
		x, err := s.reads(ctx, 2*turn, call)
		stop()
		writers.Wait()
		if err != nil {
			return nil, err
		}
		x.failed, x.crossed = writes.failed, math.NaN() // the writes cause most of the traffic
		return x, nil
	}
}

// contend has one caller in each site. A call counts only if it ends while the others still compete.
func (s *spread) contend(ctx context.Context, turn time.Duration, call siteCall) (*siteSamples, error) {
	return s.measure(func(x *siteSamples) error {
		x.unpaced = true
		running, cancel := context.WithTimeout(ctx, 2*turn)
		defer cancel()
		return errors.Join(parallel(len(s.sites), func(at int) error {
			for running.Err() == nil {
				x.countFailure(running, x.time(running, s, at, call))
			}
			return nil
		}), ctx.Err())
	})
}

// saturate has many callers in the first site. It begins to count once the windows have had time to open.
func (s *spread) saturate(ctx context.Context, turn time.Duration, call siteCall) (*siteSamples, error) {
	running, stop := context.WithCancel(ctx)
	var callers sync.WaitGroup
	all := &siteSamples{bySite: make([]sample, len(s.sites))}
	for range distantCallers {
		callers.Go(func() {
			for running.Err() == nil {
				all.countFailure(running, all.time(running, s, 0, call))
			}
		})
	}
	defer callers.Wait()
	defer stop()
	async.Sleep(ctx, turn*3/5)
	return s.measure(func(x *siteSamples) error {
		x.unpaced = true
		all.take()
		async.Sleep(ctx, turn)
		x.bySite, x.failed = all.take()
		return ctx.Err()
	})
}

// take returns what has been noted so far, and forgets it.
func (x *siteSamples) take() (bySite []sample, failed int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	bySite, failed = x.bySite, x.failed
	x.bySite, x.failed = make([]sample, len(bySite)), 0
	return bySite, failed
}
