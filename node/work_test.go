package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/transport"
	"github.com/tagma-db/tagma/wire"
)

// modelScans returns the part of a node's time that each scanner gets. They always have another scan
// of their length to run. A light client calls once in each period, unless that is 0.
func modelScans(period time.Duration, scans ...time.Duration) []float64 {
	const duration = 30 * time.Second
	s, now, parts := &newScheduler(nil).shares, time.Unix(1, 0), make([]float64, len(scans))
	for next, end := now, now.Add(duration); now.Before(end); {
		before := now
		for i, scan := range scans {
			if period > 0 && !now.Before(next) {
				s.visit(transport.Key{'l'}).call(now)
				next = now.Add(period)
			}
			if key := (transport.Key{byte(i)}); s.admitsWork(key, now) {
				x := s.visit(key)
				x.call(now)
				now = now.Add(scan)
				s.charge(key, int(scan/time.Microsecond), scan, now)
				x.answer(now)
				parts[i] += scan.Seconds() / duration.Seconds()
			}
		}
		now = later(now, before.Add(time.Millisecond))
	}
	return parts
}

func TestScannersShareTime(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		period      time.Duration
		scans       []time.Duration
		least, most float64
	}{
		"alone":                       {0, []time.Duration{100 * ms}, 0.999, 1.001},
		"long scans":                  {20 * ms, []time.Duration{200 * ms}, 0.45, 0.52},
		"pages":                       {20 * ms, []time.Duration{4 * ms}, 0.45, 0.52},
		"beside a nearly idle client": {2000 * ms, []time.Duration{50 * ms}, 0.85, 1},
		"unequal scanners":            {0, []time.Duration{100 * ms, 4 * ms}, 0.4, 0.6},
		"three beside a light client": {20 * ms, []time.Duration{50 * ms, 50 * ms, 50 * ms}, 0.13, 0.2},
	} {
		if parts := modelScans(c.period, c.scans...); slices.Min(parts) < c.least || slices.Max(parts) > c.most {
			t.Errorf("%s: the scanners get %.2f of the time, want %.2f to %.2f each", name, parts, c.least, c.most)
		}
	}
}

func TestExpensiveCallsGoOneAtATime(t *testing.T) {
	const scan = 100 * time.Millisecond
	s, now, heavy := &newScheduler(nil).shares, time.Unix(1, 0), transport.Key{1}
	expect := func(want bool, when string) {
		t.Helper()
		if s.admitsWork(heavy, now) != want {
			t.Fatalf("%s: admitted is not %v", when, want)
		}
	}
	x := s.visit(heavy)
	s.charge(heavy, 200_000, scan, now)
	x.call(now)
	expect(true, "alone")
	s.visit(transport.Key{2}).call(now.Add(-aloneAfter / 2))
	expect(false, "beside a client that may return")
	x.answer(now)
	expect(true, "after the answer")
	x.call(now)
	now = now.Add(2 * scan)
	expect(true, "if no answer comes")
	s.visit(transport.Key{2}).call(now)
	s.charge(heavy, 100, time.Second, now)
	expect(true, "after a stall during little work")
}

func TestCheapCallsPrepareNoSecondBurst(t *testing.T) {
	const scan = 60 * time.Millisecond
	s, now, heavy, light := &newScheduler(nil).shares, time.Unix(1, 0), transport.Key{1}, transport.Key{2}
	burst := func(after time.Duration, most uint64) (admitted uint64) {
		now = now.Add(after)
		x := s.visit(heavy)
		for range 100 {
			x.call(now)
			x.answer(now)
		}
		for ; admitted < most && s.admitsWork(heavy, now) && s.admits(heavy, requestCost, now); admitted++ {
			s.begin(heavy, requestID{number: admitted}, requestCost, now)
			x.call(now)
		}
		for number := range admitted {
			now = now.Add(scan)
			s.visit(light).call(now)
			s.charge(heavy, 200_000, scan, now)
			s.end(heavy, requestID{number: number}, true, now)
		}
		return admitted
	}
	got := []uint64{burst(0, 1), burst(scan, 1), burst(maxDebt, 12), burst(maxDebt, 12), burst(maxDebt, 12), burst(burstPenalty-2*maxDebt, 12)}
	if want := []uint64{1, 1, 12, 1, 1, 12}; !slices.Equal(got, want) {
		t.Errorf("bursts of %v scans, want %v", got, want)
	}
}

func TestAllCallsOfADebtorWaitInOrder(t *testing.T) {
	s, to, cfg := newScheduler(transport.NewInbox(0)), &recorder{missed: 3}, &pbft.Config{}
	heavy, light, future := transport.Key{1}, transport.Key{2}, time.Now().Add(time.Hour)
	request := func(number uint64) *wire.Frame {
		return pbft.NewRequest(cfg, auth.NewSigner(make([]byte, 64)), pbft.Request{Keyspace: []byte("k"), Number: number}, nil).Frame()
	}
	read := func(nonce uint64) *wire.Frame { return (&pbft.Read{Nonce: nonce}).Frame(cfg) }
	expect := func(when string, want ...uint64) {
		t.Helper()
		for s.due() {
			s.serve(to)
		}
		if !slices.Equal(to.numbers, want) {
			t.Fatalf("%s: delivered %v, want %v", when, to.numbers, want)
		}
		to.numbers = nil
	}
	s.shares.begin(light, requestID{}, 1, future)
	x := s.shares.visit(heavy)
	x.paidAt = future
	for _, f := range []*wire.Frame{request(1), read(1), request(1), control.Packet{Body: &control.GetProof{}}.Frame(cfg.Cluster), request(2), request(3)} {
		s.forwarded(heavy, f, to)
	}
	s.forwarded(light, request(9), to)
	expect("in debt", 3, 9)
	x.paidAt = time.Time{}
	s.forwarded(heavy, read(2), to)
	expect("after the debt", 1, 0, 0, 2, 0)

	x.paidAt = future
	s.shares.begin(heavy, requestID{}, quotaCost, future)
	s.forwarded(heavy, request(4), to)
	s.forwarded(heavy, read(3), to)
	x.paidAt = time.Time{}
	expect("over the quota only", 0)

	// The client's own connections are held until its backlog is empty, so a coordinator may add nothing.
	s.backlogs.byClient[heavy].held = true
	s.forwarded(heavy, request(5), to)
	s.shares.end(heavy, requestID{}, false, time.Now())
	expect("while it is held", 4)
}

// takeDebtors counts the nodes that have charged a key for work since the last call.
func (c *cluster) takeDebtors(key transport.Key) (count int) {
	for _, n := range c.nodes {
		n.turn.Lock()
		if x := n.scheduler.shares.accounts[key]; x != nil && !x.paidAt.IsZero() {
			x.work = work{}
			count++
		}
		n.turn.Unlock()
	}
	return count
}

func TestScansAreChargedOnEveryPath(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1) // it has charged a call by the time that it answers
	c.start(0)
	open := func(o client.Options) *client.Client {
		o.Genesis, o.Timeout = c.genesis, time.Minute
		conn, err := client.Open(o)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(conn.Close)
		return conn
	}
	writer, direct, via := open(client.Options{Key: c.key}), open(client.Options{Key: c.other}), open(client.Options{Key: c.other, Coordinators: []int{0}})
	for i := range 8 {
		var puts kv.Txn
		for n := range 100 {
			puts.Then = append(puts.Then, kv.Put{Key: fmt.Append(nil, "k", i, n)})
		}
		if _, _, err := writer.Txn(t.Context(), puts); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(path string, want int, err error) {
		t.Helper()
		if got := c.takeDebtors(transport.Key(auth.NewSigner(c.other).Public())); err != nil || got != want {
			t.Errorf("%s was charged by %d nodes, want %d: %v", path, got, want, err)
		}
	}
	scan := kv.Range{Interval: kv.Prefix([]byte("k")), CountOnly: true}
	_, err := via.Execute(t.Context(), scan)
	expect("a scan through a coordinator", 1, err)
	_, _, err = direct.Get(t.Context(), []byte("k"))
	expect("a get", 0, err)
	_, err = direct.Execute(t.Context(), scan)
	expect("an unordered scan", 1, err)
	_, err = direct.Execute(t.Context(), kv.Txn{Then: []kv.Op{scan, kv.Put{Key: []byte("x")}}})
	expect("an ordered scan", 1, err)
	_, _, err = direct.Revisions(t.Context(), 2, 9, false)
	expect("a watch's read", 1, err)
	_, _, _, err = direct.GetVerified(t.Context(), []byte("x"), client.VerifyOptions{Receipt: true})
	expect("a verified read", 1, err)
}

func TestRelayedRequestsCountTowardsTheShare(t *testing.T) {
	s, heavy, future := newScheduler(transport.NewInbox(0)), transport.Key{1}, time.Now().Add(time.Hour)
	f := pbft.NewRequest(&pbft.Config{}, auth.NewSigner(make([]byte, 64)), pbft.Request{Keyspace: []byte("k"), Number: 1}, nil).Frame()
	s.shares.begin(transport.Key{2}, requestID{}, 1, future)
	x := s.shares.visit(heavy)
	x.paidAt = future
	if s.count(heavy, f, false) || x.inFlight != 0 {
		t.Fatal("a relayed request of a debtor is admitted")
	}
	x.paidAt = time.Time{}
	if s.admitsAt(x.heldAt)(heavy, f) {
		t.Error("the backlog overtakes a request that a replica holds back")
	}
	x.paidAt = future
	if !s.count(heavy, f, true) || x.inFlight != costOf(f) {
		t.Errorf("a request that others vouch for counts as %d, want %d", x.inFlight, costOf(f))
	}
}

func TestAReadThatWaitsForItsShareIsNotOrdered(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	c.start(0)
	app, n, future := c.app("k"), c.nodes[0], time.Now().Add(time.Hour)
	c.write(app, "k", "v")
	oweUntil := func(paidAt time.Time) {
		n.turn.Lock()
		defer n.wake()
		defer n.turn.Unlock()
		n.scheduler.shares.begin(transport.Key{1}, requestID{}, 1, future) // another client
		n.scheduler.shares.visit(transport.Key(auth.NewSigner(c.key).Public())).paidAt = paidAt
	}
	scan := kv.Range{Interval: kv.Prefix([]byte("k"))}
	oweUntil(future)
	pollUntil(t, "a read has failed because the node holds it back", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 600*time.Millisecond) // it would be ordered after 400 ms
		defer cancel()
		_, _, err := app.Range(ctx, scan)
		return err != nil && !client.Unknown(err) && strings.Contains(err.Error(), "too busy for this read")
	})
	oweUntil(time.Time{})
	if reply, _, err := app.Range(t.Context(), scan); err != nil || reply.Count != 1 {
		t.Errorf("after the debt, the read gives %+v, %v", reply, err)
	}
}
