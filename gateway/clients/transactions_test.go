package clients

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// participant is the gateway's keyspace, as etcd's client and Tagma's see it, and another keyspace.
type participant struct {
	ctx         context.Context
	etcd        *clientv3.Client
	here, there *client.Client
	other       string // the name of there
	key         auth.PublicKey
}

// checkTransactions has the gateway's keyspace take part in transactions with a keyspace of another group.
func checkTransactions(t *testing.T, dir string, etcd *clientv3.Client) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	here, err := client.Open(client.Options{Dir: dir, Timeout: time.Minute})
	check(t, err)
	defer here.Close()
	key, err := client.ReadKey(filepath.Join(dir, "client", client.KeyFile))
	check(t, err)
	p := participant{ctx: ctx, etcd: etcd, here: here, key: auth.NewSigner(key).Public()}
	for n := 0; p.there == nil || p.there.Config().Group == here.Config().Group; n++ {
		p.other = fmt.Sprint("other-", n)
		p.there = here.Keyspace(p.other)
		for _, c := range []*client.Client{here, p.there} { // it learns of their groups
			_, _, err := c.Get(ctx, []byte("k"))
			check(t, err)
		}
	}
	t.Run("a read sees an acknowledged transaction", p.acknowledged)
	t.Run("a lock that commits", func(t *testing.T) { p.heldLock(t, "commits/", true) })
	t.Run("a lock that aborts", func(t *testing.T) { p.heldLock(t, "aborts/", false) })
	t.Run("each call waits until it has ended an abandoned lock", p.abandonedLocks)
	t.Run("both kinds of clients count", p.contended)
}

func putAll(value string, keys ...string) (op kv.Txn) {
	for _, key := range keys {
		op.Then = append(op.Then, kv.Put{Key: []byte(key), Value: []byte(value)})
	}
	return op
}

// acknowledged reads while the locks of a transaction remain, which is for two rounds after its answer.
func (p participant) acknowledged(t *testing.T) {
	for n := range 8 {
		value := fmt.Sprint(n)
		parts := []client.Part{p.here.Part(putAll(value, "seen/a", "seen/b")), p.there.Part(putAll(value, "k"))}
		_, err := p.here.Transact(p.ctx, parts[n%2], parts[1-n%2])
		check(t, err)
		var r *clientv3.GetResponse
		if n/2%2 == 0 {
			r, err = p.etcd.Get(p.ctx, "seen/", clientv3.WithPrefix())
		} else {
			var txn *clientv3.TxnResponse
			txn, err = p.etcd.Txn(p.ctx).Then(clientv3.OpGet("seen/", clientv3.WithPrefix())).Commit()
			check(t, err)
			r = (*clientv3.GetResponse)(txn.Responses[0].GetResponseRange())
		}
		if check(t, err); len(r.Kvs) != 2 || string(r.Kvs[0].Value) != value || string(r.Kvs[1].Value) != value || r.Kvs[0].ModRevision != r.Kvs[1].ModRevision {
			t.Fatalf("after transaction %d a read returns %v", n, r.Kvs)
		}
	}
}

// lock prepares a part in the gateway's keyspace. The returned function commits or aborts it,
// and reports whether a waiter has had it fenced before.
func (p participant) lock(t *testing.T, part kv.Txn) (end func(commit bool) (fenced bool)) {
	first := putAll("", "k")
	m := twophase.Manifest{Client: p.key, Nonce: [2]uint64{rand.Uint64()}, Deadline: time.Now().UnixMilli() + twophase.Window - 500, Parts: []twophase.Member{
		{Keyspace: p.other, Digest: sha256.Sum256(first.Encode())}, {Keyspace: client.DefaultKeyspace, Digest: sha256.Sum256(part.Encode())}}}
	_, _, err := p.there.Get(p.ctx, []byte("k")) // it waits for the locks of earlier transactions
	check(t, err)
	_, err = p.here.Execute(p.ctx, kv.Prepare{Manifest: m.Encode(), Part: part})
	check(t, err)
	return func(commit bool) bool {
		if !commit {
			_, err := p.there.Execute(p.ctx, kv.Cancel{Manifest: m.Encode()})
			check(t, err)
		}
		r, err := p.there.Execute(p.ctx, kv.Prepare{Manifest: m.Encode(), Part: first, Ticket: 1})
		if commit || !errors.Is(err, kv.CodeRepeatedPart) {
			check(t, err)
		}
		refusal, _ := r.Reply.(kv.RefusalReply)
		return refusal.Late
	}
}

// waitingCalls each use one of the keys from a to f, and show the value that they find there.
func waitingCalls(prefix string, lease clientv3.LeaseID) map[string]clientv3.Op {
	return map[string]clientv3.Op{
		"get":            clientv3.OpGet(prefix + "a"),
		"range":          clientv3.OpGet(prefix+"b", clientv3.WithRange(prefix+"c")),
		"put":            clientv3.OpPut(prefix+"c", "etcd", clientv3.WithPrevKV()),
		"delete":         clientv3.OpDelete(prefix+"d", clientv3.WithPrevKV()),
		"put with lease": clientv3.OpPut(prefix+"e", "etcd", clientv3.WithPrevKV(), clientv3.WithLease(lease)),
		"txn":            clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.Value(prefix+"f"), "=", "new")}, nil, nil),
	}
}

// valueFound returns what one of the waitingCalls has seen.
func valueFound(r clientv3.OpResponse) string {
	switch {
	case r.Get() != nil && len(r.Get().Kvs) == 1:
		return string(r.Get().Kvs[0].Value)
	case r.Put() != nil:
		return string(r.Put().PrevKv.GetValue())
	case r.Del() != nil && len(r.Del().PrevKvs) == 1:
		return string(r.Del().PrevKvs[0].Value)
	case r.Txn() != nil && r.Txn().Succeeded:
		return "new"
	case r.Txn() != nil:
		return "old"
	}
	return ""
}

func (p participant) heldLock(t *testing.T, prefix string, commit bool) {
	var keys []string
	for _, name := range "abcdef" {
		keys = append(keys, prefix+string(name))
	}
	_, before, err := p.here.Txn(p.ctx, putAll("old", keys...))
	check(t, err)
	lease, err := p.etcd.Grant(p.ctx, 600)
	check(t, err)
	end := p.lock(t, putAll("new", keys...))
	events := p.besideLock(t, prefix, before)
	var ending, early atomic.Bool
	var found sync.Map
	var waiting sync.WaitGroup
	defer waiting.Wait()
	for name, op := range waitingCalls(prefix, lease.ID) {
		waiting.Go(func() {
			r, err := p.etcd.Do(p.ctx, op)
			if err != nil {
				t.Errorf("a %s: %v", name, err)
			}
			early.CompareAndSwap(false, !ending.Load())
			found.Store(name, valueFound(r))
		})
	}
	gaveUp := p.readGivesUp(t, keys[0])
	ending.Store(true)
	fenced := end(commit) // on a slow machine the lock is old enough for that
	waiting.Wait()
	if !fenced && (early.Load() || !gaveUp) {
		t.Error("a call has not waited for the lock")
	}
	commit = commit && !fenced
	for name, value := range found.Range {
		if want := map[bool]string{false: "old", true: "new"}[commit]; value != want {
			t.Errorf("a %s has found %q and not %q", name, value, want)
		}
	}

	// There are a put and a revocation beside the lock, the part if it commits, and three writes that waited.
	sizes := []int{1, 1, 1, 1, 1}
	if commit {
		sizes = slices.Insert(sizes, 2, len(keys))
	}
	if r, err := p.etcd.Get(p.ctx, keys[0]); err != nil || r.Header.Revision != before+int64(len(sizes)) {
		t.Fatalf("%d revisions should follow %d: %v, %v", len(sizes), before, r, err)
	}
	got := make([]int, len(sizes))
	for got[len(got)-1] == 0 {
		response, open := <-events
		if check(t, response.Err()); !open {
			t.Fatal("the watch has ended")
		}
		for _, e := range response.Events {
			got[e.Kv.ModRevision-before-1]++
		}
	}
	if !slices.Equal(got, sizes) {
		t.Errorf("the revisions have %v events, not %v", got, sizes)
	}
}

// abandonedLocks gives each call a lock of its own. Only that call's wait can have it fenced, so
// the fence proves the wait at any speed of the machine.
func (p participant) abandonedLocks(t *testing.T) {
	lease, err := p.etcd.Grant(p.ctx, 600)
	check(t, err)
	for name, op := range waitingCalls("abandoned/", lease.ID) {
		key := string(op.KeyBytes())
		if op.IsTxn() {
			key = "abandoned/f"
		}
		_, err := p.etcd.Put(p.ctx, key, "old")
		check(t, err)
		end := p.lock(t, putAll("new", key))
		r, err := p.etcd.Do(p.ctx, op)
		if fenced := end(true); err != nil || !fenced || valueFound(r) != "old" {
			t.Errorf("a %s has found %q, and has waited: %t: %v", name, valueFound(r), fenced, err)
		}
	}
}

// besideLock makes the calls that need not wait for the lock. It returns a watch of the locked keys.
func (p participant) besideLock(t *testing.T, prefix string, revision int64) clientv3.WatchChan {
	events := p.etcd.Watch(p.ctx, prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	if created := <-events; !created.Created || created.Header.Revision != revision {
		t.Fatalf("a watch from revision %d begins with %+v", revision, created)
	}
	lease, err := p.etcd.Grant(p.ctx, 600)
	check(t, err)
	_, err = p.etcd.Put(p.ctx, prefix+"unlocked", "", clientv3.WithLease(lease.ID))
	check(t, err)
	_, err = p.etcd.KeepAliveOnce(p.ctx, lease.ID)
	check(t, err)
	_, err = p.etcd.Revoke(p.ctx, lease.ID)
	check(t, err)
	if r, err := p.etcd.Get(p.ctx, prefix+"a", clientv3.WithRev(revision)); err != nil || string(r.Kvs[0].Value) != "old" {
		t.Fatalf("a read at a revision: %v, %v", r, err)
	}
	return events
}

// readGivesUp reports whether a read with a short timeout fails.
func (p participant) readGivesUp(t *testing.T, key string) bool {
	soon, cancel := context.WithTimeout(p.ctx, 100*time.Millisecond)
	defer cancel()
	_, err := p.etcd.Get(soon, key)
	if known, _ := errors.AsType[rpctypes.EtcdError](err); err != nil && !errors.Is(err, context.DeadlineExceeded) && grpcstatus.Code(err) != codes.DeadlineExceeded && known.Code() != codes.DeadlineExceeded {
		t.Errorf("a read that cannot wait for the lock ends with %v", err)
	}
	return err != nil
}

// contended has etcd's STM and transactions across keyspaces increment one counter.
func (p participant) contended(t *testing.T) {
	const counter, increments = "counter", 5
	next := func(value string) string {
		n, _ := strconv.Atoi(value) // 0 at first
		return fmt.Sprint(n + 1)
	}
	var counting sync.WaitGroup
	counting.Go(func() {
		for range increments {
			if _, err := concurrency.NewSTM(p.etcd, func(s concurrency.STM) error {
				s.Put(counter, next(s.Get(counter)))
				return nil
			}, concurrency.WithAbortContext(p.ctx)); err != nil {
				t.Error(err)
			}
		}
	})
	defer counting.Wait()
	for done := 0; done < increments; {
		pair, _, err := p.here.Get(p.ctx, []byte(counter))
		check(t, err)
		part := putAll(next(string(pair.Value)), counter)
		part.Compares = []kv.Compare{kv.ModIs([]byte(counter), pair.Mod)}
		replies, err := p.here.Transact(p.ctx, p.here.Part(part), p.there.Part(putAll("", "counted")))
		if check(t, err); replies[0].Succeeded {
			done++
		}
	}
	counting.Wait()
	if r, err := p.etcd.Get(p.ctx, counter); err != nil || string(r.Kvs[0].Value) != fmt.Sprint(2*increments) || r.Kvs[0].Version != 2*increments {
		t.Errorf("after %d increments: %v, %v", 2*increments, r, err)
	}
}
