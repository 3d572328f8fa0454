package wideops

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func TestEveryOperationHasAKind(t *testing.T) {
	paths, err := filepath.Glob("../../../kv/*.go")
	if err != nil {
		t.Fatal(err)
	}
	method, found := regexp.MustCompile(`(?m)^func \(op ([A-Z]\w*)\) Encode\(\)`), 0
	for _, path := range paths {
		source, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range method.FindAllSubmatch(source, -1) {
			found++
			if !slices.ContainsFunc(kinds, func(k kind) bool { return k.name == string(m[1]) }) {
				t.Errorf("the hostile tenant never sends kv.%s; add it to kinds", m[1])
			}
		}
	}
	if found != len(kinds) {
		t.Errorf("package kv has %d operations, and there are %d kinds", found, len(kinds))
	}
}

// A malformed operation causes no work, and so would test nothing.
func TestOperationsAreWithinTheLimits(t *testing.T) {
	random, limits := rand.New(rand.NewPCG(1, 2)), kv.LimitsAt(protocol.Newest, machine.Limits{})
	for lead := range 16 * Kinds() {
		h := New(Options{Prefix: "tenant", Lead: lead, RequestBytes: 1 << 10, Choose: random.IntN})
		ops := slices.Concat(h.Next(1e12).Ops, h.Next(1e12).Ops)
		if !slices.ContainsFunc(ops, func(op kv.Op) bool { return fmt.Sprintf("%T", op) == "kv."+h.kinds[0].name }) {
			t.Errorf("%v lacks its lead", h)
		}
		for _, op := range ops {
			if _, err := limits.DecodeOp(op.Encode()); err != nil {
				t.Fatalf("%T of %v: %v", op, h, err)
			}
		}
	}
}

func TestEveryVerbIsDrawn(t *testing.T) {
	limits := kv.LimitsAt(protocol.Newest, machine.Limits{})
	op := New(Options{Choose: func(n int) int { return n - 1 }}).access().(kv.Access)
	if _, err := limits.DecodeOp(op.Encode()); err != nil {
		t.Errorf("verb %d: %v", op.Do, err)
	}
	op.Do++
	if _, err := limits.DecodeOp(op.Encode()); err == nil {
		t.Errorf("the hostile tenant never sends verb %d; raise lastVerb", op.Do)
	}
}

func TestShardWriteIsAsWideAsAShardAllows(t *testing.T) {
	limits := kv.LimitsAt(protocol.Newest, machine.Limits{})
	op := New(Options{RequestBytes: kv.OpCeiling, Choose: func(n int) int { return n - 1 }}).shardWrite().(kv.Txn)
	raw := kv.InShard{Op: op}.Encode()
	if _, err := limits.DecodeOp(raw); err != nil || len(op.Then) != limits.ForShard().TxnOps || len(raw) <= limits.OpBytes {
		t.Errorf("it has %d puts and %d bytes: %v", len(op.Then), len(raw), err)
	}
}
