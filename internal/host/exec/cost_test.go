package exec

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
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
		call := machine.Call{Keyspace: []byte("space"), Principal: directorytest.Signer(7).Public(), Time: 1000, Op: op.Encode()}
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
	me := kv.Secret{Key: directorytest.Signer(7).Public()}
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

// verbose is a machine whose results take a MiB.
type verbose struct{}

func (verbose) Execute(machine.Rows, machine.Call) []byte { return make([]byte, 1<<20) }

// TestResultsInAnyOrder: a session's numbers come in descending order; results are forgotten
// all the same [I7].
func TestResultsInAnyOrder(t *testing.T) {
	l := newSolo(t, verbose{})
	for number := uint64(12); number > 0; number-- {
		if p := l.ask(l.request(0, number, "long")); p.Status != message.Done {
			t.Fatal(p.Status)
		}
	}
	q := l.request(0, 1, "long")
	if s := l.openSession(l.read(q), q, l.wall); s.cached > l.Sessions.Cached {
		t.Errorf("%d MiB are kept", s.cached>>20)
	}
}

// TestOldSessionsGoInParts: a client's old sessions hold as many results as they may, and a
// new one has them forgotten: some of them, and the others later [I7].
func TestOldSessionsGoInParts(t *testing.T) {
	p, limits := newPriced(t), testSessions
	cfg := &message.Config{Params: message.Defaults()}
	save := func(n int, now int64, result int) {
		q := message.Request{Keyspace: []byte("space"), Number: 1}
		binary.BigEndian.PutUint64(q.Session[:], uint64(now))
		binary.BigEndian.PutUint16(q.Session[8:], uint16(n))
		s := &session{limits: &limits, fresh: true}
		s.save(p.scope([]byte("space"), partSessions), message.NewRequest(cfg, directorytest.Signer(100), q, [][]byte{{'x'}}), &message.Reply{Status: message.Done, Result: make([]byte, result)}, now, now)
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
	me := kv.Secret{Key: directorytest.Signer(7).Public()}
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

// TestLeasesWithManyKeysEndAtOnce: one client's leases end in the same moment, with as many
// keys as they may have; a slot costs no more than a batch may.
func TestLeasesWithManyKeysEndAtOnce(t *testing.T) {
	const leases, keys = 64, 1500 // of 60,000 that a lease may have
	x := &tracked{store: newEngine(t)}
	rows, long := x.scope([]byte("space"), partMachine), strings.Repeat("x", 240)
	do := func(op interface{ Encode() []byte }) {
		r, err := kv.DecodeResult(kv.Machine{}.Execute(rows, machine.Call{Keyspace: []byte("space"), Time: 1000, Op: op.Encode()}))
		if err != nil || r.Code != kv.CodeOK {
			t.Fatal(err, r.Code)
		}
	}
	for id := range int64(leases) {
		do(kv.Grant{ID: id + 1, TTL: 3600})
		for k := range keys {
			do(kv.Put{Key: fmt.Appendf(nil, "%s%d/%d", long, id, k), Lease: id + 1})
		}
	}
	x.cost = 0
	kv.Machine{}.Expire(rows, 1000+3600_000)
	t.Logf("one slot: %d keys, cost %d of %d", leases*keys, x.cost, maxCost)
	if x.cost > maxCost {
		t.Errorf("a slot costs %.1f times what a batch may; with full leases %.0f times", float64(x.cost)/maxCost, float64(x.cost)/maxCost*60000/keys)
	}
}

// Costs decide replicated results, so borrowing must not change them.
func TestBorrowCostsWhatGetDoes(t *testing.T) {
	p, value := newPriced(t), bytes.Repeat([]byte("v"), 1000)
	p.rows.Set([]byte("row"), value)
	for key, want := range map[string][]byte{"row": value, "absent": nil} {
		p.cost = 0
		p.rows.Get([]byte(key))
		cost := p.cost
		p.cost = 0
		got, ok := p.rows.Borrow([]byte(key))
		if !bytes.Equal(got, want) || ok != (want != nil) || p.cost != cost {
			t.Errorf("%s: %d bytes cost %d, want %d", key, len(got), p.cost, cost)
		}
	}
}
