package kv_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func TestShardsHaveHigherDefaultLimits(t *testing.T) {
	defaults := machine.Limits{TxnOps: kv.MaxTxnOps, OperationBytes: kv.MaxOp}
	for _, c := range []struct {
		name       string
		version    int
		set        machine.Limits
		inShard    bool
		ops, bytes int
	}{
		{"shard", protocol.V8, defaults, true, 5120, 3200 << 10},
		{"outside an InShard", protocol.V8, defaults, false, 128, 1536 << 10},
		{"protocol 7", protocol.V7, defaults, true, 128, 1536 << 10},
		{"fewer operations", protocol.V8, machine.Limits{TxnOps: 7, OperationBytes: kv.MaxOp}, true, 7, 3200 << 10},
		{"more operations and bytes", protocol.V8, machine.Limits{TxnOps: 6000, OperationBytes: 2 << 20}, true, 6000, 2 << 20},
	} {
		k, own, _ := newRoot(t, c.version)
		k.answers(kv.CodeOK, kv.InitShard{Header: firstRoot.Encode()})
		k.call.Limits = c.set
		expect := func(want kv.Code, op kv.Op) {
			t.Helper()
			if c.inShard {
				op = kv.InShard{Op: op}
			}
			if got := k.do(op).Code; got != want {
				t.Errorf("%s: a %T of %d bytes gets %v, want %v", c.name, op, len(op.Encode()), got, want)
			}
		}
		var puts []kv.Op
		for i := range c.ops + 1 {
			puts = append(puts, kv.Put{Key: fmt.Appendf(nil, "%s%05d", own, i)})
		}
		expect(kv.CodeOK, kv.Txn{Then: puts[1:]})
		expect(kv.CodeTooManyOps, kv.Txn{Then: puts})
		fits := c.bytes - len(kv.Put{Key: own}.Encode())
		expect(kv.CodeOK, kv.Put{Key: own, Value: make([]byte, fits)})
		expect(kv.CodeTooLarge, kv.Put{Key: own, Value: make([]byte, fits+1)})
	}
}

// The search for duplicate keys is quadratic in the entries, so those must not grow with a shard's limits.
func TestShardsAllowNoMoreNestedOperationsThanKeyspaces(t *testing.T) {
	limits := kv.LimitsAt(protocol.V8, machine.Limits{})
	inner := kv.Txn{Then: slices.Repeat([]kv.Op{kv.Range{Interval: everything}}, 127)}
	for count, want := range map[int]error{64: nil, 65: kv.CodeTooManyOps} {
		op := kv.Txn{Then: slices.Repeat([]kv.Op{inner}, count)}
		for _, op := range []kv.Op{op, kv.InShard{Op: op}} {
			if _, err := limits.DecodeOp(op.Encode()); err != want {
				t.Errorf("%d transactions in a %T get %v, want %v", count, op, err, want)
			}
		}
	}
}
