package kv

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

// lendingRows overwrites each borrowed value at the next call.
type lendingRows struct {
	machine.Rows
	lent     []byte
	borrowed int
}

func (r *lendingRows) Borrow(key []byte) ([]byte, bool) {
	clear(r.lent)
	value, ok := r.Get(key)
	r.lent, r.borrowed = bytes.Clone(value), r.borrowed+1
	return r.lent, ok
}

func TestPageIsEncodedLikeARangeReply(t *testing.T) {
	random, rows := rand.New(rand.NewPCG(1, 1)), &lendingRows{Rows: storage.NewMemRows()}
	key := func() []byte { return fmt.Appendf(nil, "%03d", random.IntN(200)) }
	Machine{}.Execute(rows, machine.Call{Protocol: 2, Op: Grant{ID: 7, TTL: 100}.Encode()})
	for i := range 300 {
		value := bytes.Repeat([]byte{byte(i)}, random.IntN(1<<random.IntN(15)))
		Machine{}.Execute(rows, machine.Call{Protocol: 2, Op: Put{Key: key(), Value: value, Lease: int64(i % 2 * 7)}.Encode()})
	}
	rarely := func(n int64) int64 { return random.Int64N(n) * (random.Int64N(4) / 3) }
	for range 1000 {
		op := Range{Interval: Interval{key(), []byte{0}}, Revision: rarely(300), Limit: rarely(100), MinMod: rarely(300),
			Part: random.IntN(2) == 0, KeysOnly: rarely(2) > 0, CountOnly: rarely(2) > 0}
		if rarely(2) > 0 {
			op.End = nil
		}
		s := newStore(rows, readHead(rows), machine.Call{Protocol: 2})
		s.whole, s.room = true, 1<<random.IntN(21)
		got := Result{Revision: 5, Reply: s.readPage(op)}.Encode()
		if want := (Result{Revision: 5, Reply: s.rangeKeys(op)}).Encode(); !bytes.Equal(got, want) {
			t.Fatalf("%+v: the page of %d bytes differs from the reply of %d", op, len(got), len(want))
		}
	}
	if rows.borrowed == 0 {
		t.Error("no value was borrowed")
	}
}
