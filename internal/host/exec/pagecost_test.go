package exec

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// queues is a keyspace of the newest protocol version, with numbered keys under some prefixes.
type queues struct{ *priced }

func newQueues(t *testing.T) queues {
	p := newPriced(t)
	p.version = protocol.Newest
	return queues{p}
}

func job(queue string, i int) []byte { return fmt.Appendf(nil, "%s/%06d", queue, i) }

func (q queues) run(op kv.Op) kv.Reply {
	q.cost = 0
	r, err := kv.DecodeResult(kv.Machine{}.Execute(q.rows, machine.Call{Protocol: q.version, Time: 1, Op: op.Encode()}))
	if err != nil || r.Code != kv.CodeOK {
		q.Fatalf("%+v: %v, %v", op, r.Code, err)
	}
	return r.Reply
}

func (q queues) fill(queue string, from, to int) {
	for i := from; i < to; i++ {
		q.run(kv.Put{Key: job(queue, i)})
	}
}

// read returns the cost, in rows, of a page that must begin with some key.
func (q queues) read(queue string, op kv.Range, first int) int {
	q.Helper()
	op.Interval = kv.Prefix([]byte(queue))
	if pairs := q.run(op).(kv.RangeReply).KVs; len(pairs) != int(op.Limit) || !bytes.Equal(pairs[0].Key, job(queue, first)) {
		q.Fatalf("%+v finds %+v, want key %d first", op, pairs, first)
	}
	return q.cost
}

func TestPageCostsOnlyItsOwnKeys(t *testing.T) {
	q := newQueues(t)
	q.fill("short", 0, 100)
	q.fill("long", 0, 5000)
	up, down := kv.Range{Limit: 10, NoCount: true}, kv.Range{Limit: 10, NoCount: true, Descending: true}
	base := q.read("short", up, 0)
	if first, last := q.read("long", up, 0), q.read("long", down, 4999); first != base || last > 2*base {
		t.Errorf("the first page of 5,000 keys costs %d rows and the last %d, against %d of 100 keys", first, last, base)
	}
	for range 1000 {
		q.fill("long", 4999, 5000)
	}
	down.Interval = kv.Prefix([]byte("long"))
	if q.run(kv.Txn{Then: []kv.Op{down}}); q.cost > 4*base {
		t.Errorf("in a transaction, a page with an often rewritten key costs %d rows", q.cost)
	}
}

func TestQueueHeadStaysCheap(t *testing.T) {
	const jobs, bound = 5000, 1000 // a read that passes the deleted keys costs 2 rows for each
	q, head := newQueues(t), kv.Range{Limit: 1, NoCount: true}
	q.fill("backlog", 0, jobs)
	q.fill("stack", 0, jobs)
	for i := range jobs - 1 {
		q.fill("idle", i, i+1)
		costs := [...]int{q.read("backlog", head, i), q.read("idle", kv.Range{Limit: 1}, i), q.read("stack", kv.Range{Limit: 1, NoCount: true, Descending: true}, jobs-1-i)}
		for n, key := range [][]byte{job("backlog", i), job("idle", i), job("stack", jobs-1-i)} {
			if q.run(kv.DeleteRange{Interval: kv.Key(key)}); costs[n] > bound || q.cost > 2*bound {
				t.Fatalf("%s costs %d rows to find, and %d to delete", key, costs[n], q.cost)
			}
		}
	}
	q.fill("purged", 0, jobs)
	q.run(kv.DeleteRange{Interval: kv.Interval{Key: job("purged", 0), End: job("purged", jobs-10)}})
	for (kv.Machine{}).Due(q.rows) != 0 {
		kv.Machine{}.Expire(q.rows, 1)
	}
	if cost := q.read("purged", head, jobs-10); cost > bound {
		t.Errorf("after a range delete, the head costs %d rows", cost)
	}
}

func TestOneRouteDoesNotSplitForItsSize(t *testing.T) {
	x := newTable(t, 5, 10)
	policy := x.Control().Policy
	if err := policy.Set(directory.ShardBytesName, "64KiB"); err != nil {
		t.Fatal(err)
	}
	grow := func(key string) {
		for range 40 {
			x.expect(kv.CodeOK, x.root, kv.Put{Key: []byte(key), Value: make([]byte, 2000)})
		}
	}
	expect := func(held bool, when string) {
		if s, ok := x.Env().Sizes.Shard(sha256.Sum256(x.root)); !ok || s.Held != held {
			t.Errorf("%s, at %d bytes, held is %t", when, x.bytes(x.root), s.Held)
		}
	}
	for range 3 {
		grow("key2")
		expect(true, "with one large route among small ones")
	}
	policy.Settings.QuotaBytes = x.bytes(x.root)
	expect(false, "when that route keeps the others from writing")
	policy.Settings.QuotaBytes = 0
	grow("key3")
	expect(false, "with two large routes")
}
