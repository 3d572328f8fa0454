package exec

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// loadCounter counts the values that scans read.
type loadCounter struct {
	*scoped
	loads int
}

func (c *loadCounter) ScanLazy(lo, hi []byte, yield func([]byte, func() []byte) bool) {
	c.scoped.ScanLazy(lo, hi, func(key []byte, value func() []byte) bool {
		return yield(key, func() []byte { c.loads++; return value() })
	})
}

// Results and costs are frozen, so they must not depend on which values a range skips.
func TestSkippedValuesChangeNoResultOrCost(t *testing.T) {
	p, random := newPriced(t), rand.New(rand.NewPCG(1, 1))
	key := func(first byte) []byte {
		return []byte{first, byte(random.IntN(4)), byte(random.IntN(4))}[:1+random.IntN(3)]
	}
	for i := range 100 {
		value := bytes.Repeat([]byte{byte(i)}, random.IntN(1<<random.IntN(19)))
		p.do(kv.Txn{Then: []kv.Op{kv.Put{Key: key('a'), Value: value}, kv.Put{Key: key('b'), Value: value}}}, kv.DeleteRange{Interval: kv.Key(key('a'))})
	}
	run := func(rows machine.Rows, op kv.Range, version int) ([]byte, int) {
		p.cost = 0
		result := kv.Machine{}.Execute(rows, machine.Call{Protocol: version, Time: 1000, Op: op.Encode()})
		return result, p.cost
	}
	all := kv.Interval{Key: []byte("a"), End: []byte("c")}
	rarely := func(n int64) int64 { return random.Int64N(n) * (random.Int64N(4) / 3) }
	for i := range 1000 {
		op := kv.Range{Interval: all, Revision: rarely(100), Limit: random.Int64N(30), MinMod: rarely(150), MaxMod: rarely(150), MinCreate: rarely(50),
			SortBy: []kv.Target{kv.TargetKey, kv.TargetMod, kv.TargetCreate}[i%3], Descending: random.IntN(2) == 0, Part: random.IntN(2) == 0, KeysOnly: rarely(2) > 0}
		got, cost := run(p.rows, op, 1+i%protocol.Newest)
		if want, wantCost := run(struct{ machine.Rows }{p.rows}, op, 1+i%protocol.Newest); !bytes.Equal(got, want) || cost != wantCost {
			t.Fatalf("%+v: %d bytes at a cost of %d, want %d at %d", op, len(got), cost, len(want), wantCost)
		}
	}
	for _, op := range []kv.Range{{Interval: all, MinMod: 1000}, {Interval: all, Limit: 1, SortBy: kv.TargetMod}, {Interval: all, Limit: 1, Descending: true}} {
		rows := &loadCounter{scoped: p.rows}
		if run(rows, op, protocol.Newest); rows.loads > 0 {
			t.Errorf("%+v: the scan read %d values", op, rows.loads)
		}
	}
}
