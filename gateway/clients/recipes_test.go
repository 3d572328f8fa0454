package clients

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/client/v3/leasing"
	"go.etcd.io/etcd/client/v3/mirror"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
)

func open(t testing.TB, addresses ...string) *clientv3.Client {
	c, err := clientv3.New(clientv3.Config{Endpoints: addresses, DialTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// recipes are what etcd's Go client is used for.
var recipes = map[string]func(context.Context, *testing.T, *clientv3.Client){
	"mutex": mutex, "election": election, "stm": stm, "namespace": inNamespace, "leasing": leased, "mirror": mirrored, "naming": naming,
}

// TestRecipes runs what etcd's Go client is used for, while one replica lies.
func TestRecipes(t *testing.T) {
	address := startTagma(t, liar...)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	for name, recipe := range recipes {
		t.Run(name, func(t *testing.T) { recipe(ctx, t, open(t, address)) })
	}
}

// TestLiarIsNamed: a gateway says who lied to it while it runs.
func TestLiarIsNamed(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "demo")
	startTagmaIn(t, dir, liar...)
	address, _, said := hearGateway(t, dir)
	c := open(t, address)
	go func() { // a slow liar may never answer one particular write
		for t.Context().Err() == nil {
			c.Put(t.Context(), "a", "1")
		}
	}()
	if line := said.Next(); !strings.Contains(line, "replica 2 contradicted") {
		t.Errorf("the gateway says %q", line)
	}
}

// mutex has eight callers count under a lock, without any other care.
func mutex(ctx context.Context, t *testing.T, c *clientv3.Client) {
	count := 0
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			session, err := concurrency.NewSession(c, concurrency.WithTTL(10))
			if err != nil {
				t.Error(err)
				return
			}
			defer session.Close()
			for range 3 {
				lock := concurrency.NewMutex(session, "lock")
				if err := lock.Lock(ctx); err != nil {
					t.Error(err)
					return
				}
				count++
				if err := lock.Unlock(ctx); err != nil {
					t.Error(err)
				}
			}
		})
	}
	if all.Wait(); count != 24 {
		t.Errorf("counted to %d", count)
	}
}

// election has one candidate resign, so that the next leads.
func election(ctx context.Context, t *testing.T, c *clientv3.Client) {
	var sides []*concurrency.Election
	for range 2 {
		session, err := concurrency.NewSession(c)
		check(t, err)
		defer session.Close()
		sides = append(sides, concurrency.NewElection(session, "election"))
	}
	check(t, sides[0].Campaign(ctx, "first"))
	elected := make(chan error, 1)
	go func() { elected <- sides[1].Campaign(ctx, "second") }()
	leader, err := sides[1].Leader(ctx)
	check(t, err)
	if string(leader.Kvs[0].Value) != "first" {
		t.Errorf("%s leads", leader.Kvs[0].Value)
	}
	check(t, sides[0].Resign(ctx))
	check(t, <-elected)
}

// stm moves money between accounts from many sides: none gets lost.
func stm(ctx context.Context, t *testing.T, c *clientv3.Client) {
	const accounts = 4
	for i := range accounts {
		_, err := c.Put(ctx, fmt.Sprint("account/", i), "100")
		check(t, err)
	}
	var all sync.WaitGroup
	for i := range 12 {
		all.Go(func() {
			from, to := fmt.Sprint("account/", i%accounts), fmt.Sprint("account/", (i+1+i/accounts)%accounts)
			if from == to {
				return
			}
			_, err := concurrency.NewSTM(c, func(s concurrency.STM) error {
				var a, b int
				fmt.Sscan(s.Get(from), &a)
				fmt.Sscan(s.Get(to), &b)
				s.Put(from, fmt.Sprint(a-7))
				s.Put(to, fmt.Sprint(b+7))
				return nil
			}, concurrency.WithAbortContext(ctx))
			if err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	r, err := c.Get(ctx, "account/", clientv3.WithPrefix())
	check(t, err)
	sum := 0
	for _, kv := range r.Kvs {
		var n int
		fmt.Sscan(string(kv.Value), &n)
		sum += n
	}
	if sum != accounts*100 {
		t.Errorf("%d in all accounts", sum)
	}
}

func inNamespace(ctx context.Context, t *testing.T, c *clientv3.Client) {
	inner := namespace.NewKV(c.KV, "tenant/")
	watched := namespace.NewWatcher(c.Watcher, "tenant/").Watch(ctx, "key")
	_, err := inner.Put(ctx, "key", "value")
	check(t, err)
	r, err := c.Get(ctx, "tenant/key")
	check(t, err)
	if e := <-watched; len(r.Kvs) != 1 || len(e.Events) != 1 || string(e.Events[0].Kv.Key) != "key" {
		t.Errorf("found %v, heard %v", r.Kvs, e.Events)
	}
}

// leased reads through a cache that others' writes revoke.
func leased(ctx context.Context, t *testing.T, c *clientv3.Client) {
	cached, end, err := leasing.NewKV(c, "leasing/", concurrency.WithTTL(2)) // whoever comes next waits for its end
	check(t, err)
	defer end()
	for i := range 3 {
		_, err := c.Put(ctx, "plain", fmt.Sprint(i))
		check(t, err)
		_, err = cached.Put(ctx, "cached", fmt.Sprint(i))
		check(t, err)
		r, err := cached.Get(ctx, "cached")
		check(t, err)
		if string(r.Kvs[0].Value) != fmt.Sprint(i) {
			t.Errorf("read %s after %d", r.Kvs[0].Value, i)
		}
	}
}

func mirrored(ctx context.Context, t *testing.T, c *clientv3.Client) {
	for i := range 5 {
		_, err := c.Put(ctx, fmt.Sprint("mirror/", i), "old")
		check(t, err)
	}
	s := mirror.NewSyncer(c, "mirror/", 0)
	base, errs := s.SyncBase(ctx)
	count := 0
	for r := range base {
		count += len(r.Kvs)
	}
	check(t, <-errs)
	updates := s.SyncUpdates(ctx)
	_, err := c.Put(ctx, "mirror/5", "new")
	check(t, err)
	if u := <-updates; count != 5 || len(u.Events) != 1 || string(u.Events[0].Kv.Value) != "new" {
		t.Errorf("%d keys, then %v", count, u.Events)
	}
}

func naming(ctx context.Context, t *testing.T, c *clientv3.Client) {
	m, err := endpoints.NewManager(c, "service")
	check(t, err)
	news, err := m.NewWatchChannel(ctx)
	check(t, err)
	check(t, m.AddEndpoint(ctx, "service/a", endpoints.Endpoint{Addr: "1.2.3.4"}))
	for list := range news {
		if len(list) == 1 && list[0].Endpoint.Addr == "1.2.3.4" {
			return
		}
	}
	t.Error("no news of the endpoint")
}
