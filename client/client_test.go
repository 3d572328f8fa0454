package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/sim"
)

// startNodes runs a cluster of n in this process; bad names what nodes do wrong.
func startNodes(t *testing.T, n int, bad map[int]string) *testcluster.Cluster {
	t.Helper()
	g := testcluster.Genesis(n)
	g.Demo = true
	cluster := testcluster.Create(t, g)
	for i := range n {
		var o node.Options
		if name := bad[i]; name != "" {
			o.Behave = func(cfg *message.Config, self int, signer auth.Signer, next host.Outbox, after func(message.Ticks, func())) (host.Outbox, error) {
				return sim.Behaviour(name, cfg, self, signer, next, after)
			}
		}
		cluster.Start(i, o)
	}
	return cluster
}

func open(t *testing.T, cluster *testcluster.Cluster, timeout time.Duration) *client.Client {
	t.Helper()
	return testcluster.Connect(t, client.Options{Genesis: cluster.Genesis, Key: cluster.Options.Key, Timeout: timeout})
}

func TestCluster(t *testing.T) {
	t.Parallel()
	c := open(t, startNodes(t, 4, map[int]string{2: "lie"}), 30*time.Second)
	ctx := context.Background()
	if _, revision, err := c.Put(ctx, kv.Put{Key: []byte("k"), Value: []byte("v")}); err != nil || revision != 2 {
		t.Fatalf("put: revision %d, %v", revision, err)
	}
	pair, ok, err := c.Get(ctx, []byte("k"))
	if err != nil || !ok || string(pair.Value) != "v" {
		t.Fatalf("get: %+v, %v, %v", pair, ok, err)
	}
	if _, ok, err := c.Get(ctx, []byte("absent")); ok || err != nil {
		t.Fatal(ok, err)
	}
	var group sync.WaitGroup
	for i := range 200 {
		group.Go(func() {
			if _, _, err := c.Put(ctx, kv.Put{Key: fmt.Appendf(nil, "many/%03d", i)}); err != nil {
				t.Error(err)
			}
		})
	}
	group.Wait()
	reply, _, err := c.Range(ctx, kv.Range{Interval: kv.Prefix([]byte("many/")), CountOnly: true})
	if err != nil || reply.Count != 200 {
		t.Fatalf("%d keys, %v", reply.Count, err)
	}
	_, _, err = c.Range(ctx, kv.Range{Interval: kv.Interval{Key: []byte("k")}, Revision: 1 << 40})
	var e *client.Error
	if !errors.Is(err, kv.CodeFutureRevision) || !errors.As(err, &e) || e.Outcome != client.OutcomeNotDone {
		t.Errorf("a future revision: %v", err)
	}
	answers := c.Survey(ctx, kv.Range{Interval: kv.Interval{Key: []byte("k")}}.Encode())
	if agreed, liars := client.Agreed(answers[0], 2); agreed == nil || len(liars) != 1 || liars[0] != 2 {
		t.Errorf("agreed %v, liars %v", agreed, liars)
	}
	probing, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for _, p := range c.Probe(probing) {
		if !p.Connected || p.Report == nil {
			t.Errorf("replica %d: %+v", p.ID, p)
		}
	}
	if s := c.Suspects(); len(s) != 1 || s[0] != 2 {
		t.Errorf("suspects %v", s)
	}
}

// TestUnreachable: what was never sent is definitely not done.
func TestUnreachable(t *testing.T) {
	t.Parallel()
	c := open(t, testcluster.Create(t, testcluster.Genesis(4)), 200*time.Millisecond)
	_, err := c.Do(context.Background(), []byte("op"))
	var e *client.Error
	if !errors.As(err, &e) || e.Outcome != client.OutcomeNotDone || !strings.Contains(e.Cause, "0 of 4 replicas are connected") || e.Next == "" {
		t.Errorf("%v", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := c.Do(ctx, []byte("op")); err == nil {
		t.Error("a cancelled operation succeeds")
	}
	patient, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if err := c.Pages(patient, kv.Range{Interval: kv.Prefix([]byte("k"))}, nil); err == nil || client.Unknown(err) || patient.Err() != nil {
		t.Errorf("a range of many parts: %v", err)
	}
	if _, _, _, err := c.Holder(patient, "lock"); err == nil || client.Unknown(err) || patient.Err() != nil {
		t.Errorf("who holds a lock: %v", err)
	}
	if _, err := c.Lock(patient, "lock", 7, nil, nil); err == nil || client.Unknown(err) || patient.Err() != nil {
		t.Errorf("a lock: %v", err)
	}
	if p := c.Probe(context.Background()); len(p) != 4 || p[0].Connected || p[0].Failure == "" {
		t.Errorf("probes %+v", p)
	}
	c.Close()
	if _, err := c.Do(context.Background(), []byte("op")); err == nil || client.Unknown(err) {
		t.Errorf("after Close: %v", err)
	}
}

func TestLimitsAreCheckedBeforeSending(t *testing.T) {
	c := open(t, testcluster.Create(t, testcluster.Genesis(1)), time.Minute) // nobody answers: an operation that waited would hang
	for want, op := range map[error]kv.Op{
		kv.CodeEmptyKey:     kv.Put{},
		kv.CodeKeyTooLarge:  kv.Put{Key: bytes.Repeat([]byte("k"), kv.MaxKey+1)},
		kv.CodeTooLarge:     kv.Put{Key: []byte("k"), Value: make([]byte, kv.MaxOp)},
		kv.CodeDuplicateKey: kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("k")}, kv.Put{Key: []byte("k")}}},
	} {
		var e *client.Error
		if _, err := c.Execute(context.Background(), op); !errors.Is(err, want) || !errors.As(err, &e) || e.Outcome != client.OutcomeNotDone || e.Next == "" {
			t.Errorf("%v, want %v", err, want)
		}
	}
	if _, err := c.Do(context.Background(), make([]byte, message.MaxOperation+1)); err == nil || client.Unknown(err) {
		t.Error(err)
	}
}

// TestUnknownWhenLost: an operation that was sent and not answered is unknown.
func TestUnknownWhenLost(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := open(t, startNodes(t, 4, map[int]string{0: "mute", 1: "mute", 2: "mute", 3: "mute"}), 500*time.Millisecond)
	testcluster.AwaitLinks(t, c, 4) // nothing is sent until the handshakes are over
	if _, _, err := c.Put(context.Background(), kv.Put{Key: []byte("k")}); !client.Unknown(err) {
		t.Errorf("%v", err)
	}
}

func TestCloseLeavesNoGoroutine(t *testing.T) {
	cluster := startNodes(t, 4, nil)
	before := runtime.NumGoroutine()
	c := open(t, cluster, 30*time.Second)
	if _, _, err := c.Put(context.Background(), kv.Put{Key: []byte("k")}); err != nil {
		t.Fatal(err)
	}
	c.Close()
	cluster.StopAll()
	testcluster.Await(t, func() error { // a goroutine signals its end just before it returns
		stacks := make([]byte, 1<<20)
		stacks = stacks[:runtime.Stack(stacks, true)]
		for _, name := range []string{"client.(*loop)", "transport.(*dialer)"} {
			if bytes.Contains(stacks, []byte(name)) {
				return fmt.Errorf("a goroutine in %s is left (%d before)\n%s", name, before, stacks)
			}
		}
		return nil
	})
}
