package host

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
)

// priced is a keyspace of a kv.Machine, and what its operations cost.
type priced struct {
	*testing.T
	*tracked
	rows *scoped
}

func newPriced(t *testing.T) *priced {
	x := &tracked{store: newEngine(t)}
	return &priced{t, x, x.scope([]byte("space"), partMachine)}
}

// do has operations done that succeed, and returns what the last one cost.
func (p *priced) do(ops ...kv.Op) int {
	p.Helper()
	for _, op := range ops {
		p.cost = 0
		call := machine.Call{Keyspace: []byte("space"), Principal: seeded(7).Public(), Time: 1000, Op: op.Encode()}
		if r, err := kv.DecodeResult(kv.Machine{}.Execute(p.rows, call)); err != nil || r.Code != kv.CodeOK {
			p.Fatalf("%T: %v, %v", op, err, r.Code)
		}
	}
	return p.cost
}

// TestCostOfBytes: large values that an operation passes cost as much as small rows do, and
// it passes no more of them than it must [I7].
func TestCostOfBytes(t *testing.T) {
	const size, count = 256 << 10, 100
	p := newPriced(t)
	for i := range count {
		p.do(kv.Put{Key: fmt.Appendf(nil, "k%03d", i%(count/2)), Value: make([]byte, size)})
	}
	if cost := p.do(kv.Changes{From: kv.Position{Revision: 2}, To: 2}); cost < size/64 {
		t.Errorf("to tell a value of %d bytes costs %d", size, cost)
	}
	if cost := p.do(kv.Range{Interval: kv.Prefix([]byte("k")), Limit: 1, Descending: true}); cost > 3*size/64 {
		t.Errorf("to find the last pair costs %d, as much as all the values", cost)
	}
	if cost := p.do(kv.Compact{Revision: count}); cost > count/2*size/64 {
		t.Errorf("a compaction costs %d at once", cost)
	}
}

// TestCostOfALease: a transaction that puts many keys with one lease looks once whether the
// lease's other keys are the user's [I7].
func TestCostOfALease(t *testing.T) {
	const held = 2000
	p := newPriced(t)
	p.do(kv.Grant{ID: 1, TTL: 3600})
	for i := range held {
		p.do(kv.Put{Key: fmt.Appendf(nil, "%c%d", 'a'+2*(i%2), i), Lease: 1})
	}
	me := kv.Secret{Key: seeded(7).Public()}
	p.do(kv.Access{Do: kv.UserAdd, User: kv.Root, Secret: me}, kv.Access{Do: kv.RoleAdd, Role: kv.Root}, kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root},
		kv.Access{Do: kv.RoleAdd, Role: "r"}, kv.Access{Do: kv.UserAdd, User: "u", Secret: me}, kv.Access{Do: kv.UserGrant, User: "u", Role: "r"})
	for _, k := range []string{"a", "c"} { // with a gap between them: each key is looked at
		p.do(kv.Access{Do: kv.RoleGrant, Role: "r", Permission: kv.Permission{Interval: kv.Prefix([]byte(k)), Read: true, Write: true}})
	}
	p.do(kv.Access{Do: kv.AccessEnable})
	var puts kv.Txn
	for i := range kv.MaxTxnOps {
		puts.Else = append(puts.Else, kv.Put{Key: fmt.Appendf(nil, "a/%d", i), Lease: 1})
	}
	puts.Compares = []kv.Compare{{Interval: kv.Interval{Key: []byte("a0")}, Target: kv.TargetMod, Relation: kv.Equal, Number: 12345}}
	if cost := p.do(kv.As{User: "u", Op: puts}); cost > 20*held {
		t.Errorf("%d puts cost %d with a lease of %d keys", kv.MaxTxnOps, cost, held)
	}
}

// TestResultsInAnyOrder: a session's numbers come in descending order; results are forgotten
// all the same [I7].
func TestResultsInAnyOrder(t *testing.T) {
	l := newLone(t)
	l.machine, l.limits = reciter{}, DefaultSessions()
	l.open(false)
	request := func(number uint64, op string) *pbft.Request {
		q := pbft.Request{Keyspace: []byte("space"), Number: number}
		binary.BigEndian.PutUint64(q.Session[:], uint64(l.wall))
		return pbft.NewRequest(l.cfg, l.client, q, [][]byte{[]byte(op)})
	}
	for number := uint64(12); number > 0; number-- {
		if l.batch(request(number, "long")); l.replies[0].Status != pbft.Done { // a MiB
			t.Fatal(l.replies[0].Status)
		}
	}
	q := request(1, "long")
	if s := l.host.openSession(l.host.read(q), q, l.wall); s.cached > l.limits.Cached {
		t.Errorf("%d MiB are kept", s.cached>>20)
	}
}

// TestOldSessionsGoInParts: a client's old sessions hold as many results as they may, and a
// new one has them forgotten: some of them, and the others later [I7].
func TestOldSessionsGoInParts(t *testing.T) {
	p, limits := newPriced(t), DefaultSessions()
	cfg := &pbft.Config{Params: pbft.Defaults()}
	save := func(n int, now int64, result int) {
		q := pbft.Request{Keyspace: []byte("space"), Number: 1}
		binary.BigEndian.PutUint64(q.Session[:], uint64(now))
		binary.BigEndian.PutUint16(q.Session[8:], uint16(n))
		s := &session{limits: &limits, fresh: true}
		s.save(p.scope([]byte("space"), partSessions), pbft.NewRequest(cfg, seeded(100), q, [][]byte{{'x'}}), &pbft.Reply{Status: pbft.Done, Result: make([]byte, result)}, now, now)
	}
	now := int64(1_000_000_000)
	for n := range limits.Records {
		save(n, now, 256<<10) // of 4 MiB that it may have
	}
	now += limits.Expiry + 1000
	for n := range 300 {
		p.store.EndSlot(0, nil)
		p.tracked = &tracked{store: p.store}
		if save(n, now+int64(n), 0); p.replaced > maxReplaced {
			t.Fatalf("one small request replaces %d bytes", p.replaced)
		}
	}
	left := 0
	p.scope([]byte("space"), partSessions).Scan([]byte{rowResult}, []byte{rowResult + 1}, func(_, value []byte) bool {
		if len(value) > 1000 {
			left++
		}
		return true
	})
	if left > 0 {
		t.Errorf("%d results of old sessions are left", left)
	}
}

// TestLargestAnswerFindsRoom: what is answered alone is answered behind another caller's large
// range too, or left out: it is not executed without an answer.
func TestLargestAnswerFindsRoom(t *testing.T) {
	l := newLone(t)
	l.machine = kv.Machine{}
	l.open(false)
	number := uint64(0)
	ask := func(ops ...kv.Op) [][]byte {
		var raw []string
		for _, op := range ops {
			raw = append(raw, string(op.Encode()))
		}
		number++
		p := l.ask(l.request(0, number, number-1, raw...))
		results, err := pbft.DecodeResults(p.Result, len(ops))
		if err != nil || p.Status != pbft.Done {
			t.Fatal(p.Status, err)
		}
		return results
	}
	long := func(b byte) []byte { return append([]byte{'k', b}, make([]byte, kv.MaxKey-2)...) }
	ask(kv.Put{Key: []byte("big"), Value: make([]byte, 500<<10)})
	ask(kv.Put{Key: long('a'), Value: make([]byte, 7000)})
	ask(kv.Put{Key: long('b')})
	txn := kv.Txn{Then: slices.Repeat([]kv.Op{kv.Range{Interval: kv.Prefix([]byte("k")), Limit: 1}}, kv.MaxTxnOps)}
	alone := ask(txn)[0]
	if behind := ask(kv.Range{Interval: kv.Prefix([]byte("big"))}, txn)[1]; behind != nil && len(behind) != len(alone) || len(alone) < 2<<20 {
		t.Errorf("an answer of %d bytes has %d behind another", len(alone), len(behind))
	}
}

// TestCostWithoutRows: what takes time without a row to show for it costs as much: scans
// that find none, long keys, permissions that are sorted, signatures [I9].
func TestCostWithoutRows(t *testing.T) {
	const count = 500
	p := newPriced(t)
	for i := range count {
		p.do(kv.Grant{ID: int64(i + 1), TTL: 3600}, kv.Put{Key: append(bytes.Repeat([]byte("k"), kv.MaxKey-8), fmt.Appendf(nil, "%08d", i)...)})
	}
	if cost := p.do(kv.Range{Interval: kv.Prefix([]byte("k")), CountOnly: true}); cost < count*kv.MaxKey/64 {
		t.Errorf("to pass %d keys of %d bytes costs %d", count, kv.MaxKey, cost)
	}
	me := kv.Secret{Key: seeded(7).Public()}
	p.do(kv.Access{Do: kv.UserAdd, User: kv.Root, Secret: me}, kv.Access{Do: kv.RoleAdd, Role: kv.Root}, kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root},
		kv.Access{Do: kv.RoleAdd, Role: "r"}, kv.Access{Do: kv.UserAdd, User: "u", Secret: me}, kv.Access{Do: kv.UserGrant, User: "u", Role: "r"},
		kv.Access{Do: kv.AccessEnable})
	if cost := p.do(kv.As{User: "u", Op: kv.Leases{}}); cost < count*seekCost {
		t.Errorf("to look for the keys of %d leases that have none costs %d", count, cost)
	}
	get := kv.As{User: "u", Op: kv.TimeToLive{ID: 1}}
	before := p.do(get)
	for i := range count {
		p.do(kv.As{User: kv.Root, Op: kv.Access{Do: kv.RoleGrant, Role: "r", Permission: kv.Permission{Interval: kv.Interval{Key: fmt.Appendf(nil, "%03d", i)}, Read: true}}})
	}
	if cost := p.do(get) - before; cost < 4*count {
		t.Errorf("to sort %d permissions costs %d", count, cost)
	}
}
