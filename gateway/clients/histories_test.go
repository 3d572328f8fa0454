package clients

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// A history is what some callers did to these many keys, and were answered. Its length
// keeps the search for an order short.
const historyKeys, historyCallers, historySteps = 8, 8, 120

// pair is one key with its revisions; the zero pair is a key that is not there.
type pair struct {
	value                        string
	create, mod, version, leased int64
}

// store is what a history's keys are at one moment.
type store struct {
	revision int64
	pairs    [historyKeys]pair
}

// deed is what a caller asks for, of the keys from a first to before a last one.
type deed struct {
	kind        string // get, put, delete, swap or revoke
	first, last int
	value       string
	mod, lease  int64 // swap: the revision that the key must have; revoke: the lease
}

// outcome is the answer: the keys as they were before, and whether a swap was made.
type outcome struct {
	store
	swapped bool
}

// step says whether a deed may have this outcome, and what the store is then.
func step(state, input, output any) (bool, any) {
	s, d, o := state.(store), input.(deed), output.(outcome)
	for i := d.first; i < d.last; i++ {
		if o.pairs[i] != s.pairs[i] {
			return false, s
		}
	}
	was, changed := s.revision, false
	s.revision = o.revision
	switch d.kind {
	case "put", "swap":
		p := &s.pairs[d.first]
		if d.kind == "swap" && o.swapped != (p.mod == d.mod) {
			return false, s
		}
		if d.kind == "swap" && !o.swapped {
			break
		}
		changed = true
		if p.version == 0 {
			p.create = o.revision
		}
		*p = pair{d.value, p.create, o.revision, p.version + 1, d.lease}
	case "delete", "revoke":
		for i := range s.pairs {
			if s.pairs[i].version > 0 && (d.kind == "revoke" && s.pairs[i].leased == d.lease || d.first <= i && i < d.last) {
				s.pairs[i], changed = pair{}, true
			}
		}
	}
	return o.revision > was || !changed && o.revision == was, s
}

// TestHistories makes HISTORIES histories while one replica lies, and as many while one at
// a time is killed and started again. In each there must be an order in which one store
// gives all the answers, with every revision, and no caller may see an error.
func TestHistories(t *testing.T) {
	count := amount("HISTORIES", 6)
	t.Run("liar", func(t *testing.T) {
		histories(t, startTagma(t, liar...), amount("HISTORIES", int(testenv.Runs(6))))
	})
	t.Run("restarts", func(t *testing.T) {
		address, killed := startRestarting(t)
		histories(t, address, count)
		t.Logf("%d kills", killed.Load())
	})
}

// histories makes histories one after the other: the revision is the cluster's, and would
// be moved by others.
func histories(t *testing.T, address string, count int) {
	clients := make([]*clientv3.Client, historyCallers)
	for i := range clients {
		clients[i] = open(t, address)
	}
	for n := 0; n < count && !t.Failed(); n++ {
		checkHistory(t, clients, n)
	}
	t.Logf("%d histories of %d operations", count, historyCallers*historySteps)
}

// checkHistory records the history number n, with one caller for each client, and checks it.
func checkHistory(t *testing.T, clients []*clientv3.Client, n int) {
	now, err := clients[0].Get(t.Context(), "history")
	check(t, err)
	model := porcupine.Model{Init: func() any { return store{revision: now.Header.Revision} }, Step: step}
	history := make([][]porcupine.Operation, historyCallers)
	var all sync.WaitGroup
	for i, c := range clients {
		all.Go(func() { history[i] = live(t, c, fmt.Sprintf("history/%d/", n), i) })
	}
	if all.Wait(); t.Failed() {
		return
	}
	var operations []porcupine.Operation
	for _, own := range history {
		operations = append(operations, own...)
	}
	if verdict := porcupine.CheckOperationsTimeout(model, operations, time.Minute); verdict != porcupine.Ok {
		t.Fatalf("history %d: %s", n, verdict)
	}
}

// live is what one caller does in a history.
func live(t *testing.T, c *clientv3.Client, prefix string, caller int) []porcupine.Operation {
	rng := rand.New(rand.NewPCG(uint64(caller), uint64(len(prefix))))
	lease, seen := grant(t, c), int64(0)
	var done []porcupine.Operation
	for i := range historySteps {
		d := deed{first: rng.IntN(historyKeys), value: fmt.Sprintf("%d.%d", caller, i)}
		d.last = d.first + 1
		switch n := rng.IntN(100); {
		case n < 35:
			d.kind, d.last = "get", d.first+1+rng.IntN(historyKeys-d.first)
		case n < 65:
			if d.kind = "put"; n < 45 {
				d.lease = lease
			}
		case n < 75:
			d.kind, d.last = "delete", d.first+1+rng.IntN(min(3, historyKeys-d.first))
		case n < 97:
			d.kind, d.mod = "swap", seen
		default:
			d.kind, d.first, d.last, d.lease = "revoke", 0, 0, lease
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		began := time.Now()
		o, err := do(ctx, c, prefix, d)
		ended := time.Now()
		cancel()
		if err != nil {
			t.Errorf("%s %s: %v after %v", d.kind, prefix, err, ended.Sub(began))
			return nil
		}
		done = append(done, porcupine.Operation{ClientId: caller, Input: d, Call: began.UnixNano(), Output: o, Return: ended.UnixNano()})
		if seen = o.pairs[d.first].mod; d.kind == "revoke" {
			lease = grant(t, c)
		}
	}
	return done
}

func grant(t *testing.T, c *clientv3.Client) int64 {
	l, err := c.Grant(t.Context(), 1000)
	if err != nil {
		t.Errorf("grant: %v", err)
		return 0
	}
	return int64(l.ID)
}

// do has the gateway do a deed.
func do(ctx context.Context, c *clientv3.Client, prefix string, d deed) (o outcome, err error) {
	key := func(i int) string { return prefix + strconv.Itoa(i) }
	first, last := key(d.first), clientv3.WithRange(key(d.last))
	before, lease := clientv3.OpGet(first, last), clientv3.LeaseID(d.lease)
	var op clientv3.Op
	switch d.kind {
	case "get":
		op = before
	case "put":
		op = clientv3.OpPut(first, d.value, clientv3.WithLease(lease), clientv3.WithPrevKV())
	case "delete":
		op = clientv3.OpDelete(first, last, clientv3.WithPrevKV())
	case "swap":
		op = clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(first), "=", d.mod)},
			[]clientv3.Op{before, clientv3.OpPut(first, d.value)}, []clientv3.Op{before})
	case "revoke":
		r, err := c.Revoke(ctx, lease)
		if err == nil {
			o.revision = r.Header.Revision
		}
		return o, err
	}
	r, err := c.Do(ctx, op)
	if err != nil {
		return o, err
	}
	var pairs []*mvccpb.KeyValue
	switch {
	case r.Get() != nil:
		o.revision, pairs = r.Get().Header.Revision, r.Get().Kvs
	case r.Put() != nil:
		if o.revision = r.Put().Header.Revision; r.Put().PrevKv != nil {
			pairs = append(pairs, r.Put().PrevKv)
		}
	case r.Del() != nil:
		o.revision, pairs = r.Del().Header.Revision, r.Del().PrevKvs
	default:
		o.revision, o.swapped = r.Txn().Header.Revision, r.Txn().Succeeded
		pairs = r.Txn().Responses[0].GetResponseRange().Kvs
	}
	for _, p := range pairs {
		i, err := strconv.Atoi(string(p.Key[len(prefix):]))
		if err != nil {
			return o, err
		}
		o.pairs[i] = pair{string(p.Value), p.CreateRevision, p.ModRevision, p.Version, p.Lease}
	}
	return o, nil
}
