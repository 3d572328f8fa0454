package model

import (
	"math"
	"testing"

	"github.com/anishathalye/porcupine"
)

func TestHistoriesOfTransactionsAreJudged(t *testing.T) {
	at := func(call, ret int64, s TxnStep) porcupine.Operation {
		return porcupine.Operation{Input: s, Call: call, Return: ret}
	}
	get := func(k int, value string) (s TxnStep) {
		s.Reads[k], s.Found[k], s.Succeeded = true, value, true
		return s
	}
	getBoth := func(a, b string) TxnStep {
		return TxnStep{Reads: [TxnKeys]bool{true, true}, Found: TxnValues{a, b}, Succeeded: true}
	}
	putBoth, lost := TxnStep{Put: TxnValues{"x", "x"}, Succeeded: true}, TxnStep{Put: TxnValues{"x", "x"}, Unknown: "timeout"}
	skew := func(read, written int, succeeded bool, found string) (s TxnStep) {
		s.Expect[read], s.Reads[read], s.Found[read], s.Put[written], s.Succeeded = "x", true, found, "y", succeeded
		return s
	}
	for _, x := range []struct {
		name  string
		right bool
		ops   []porcupine.Operation
	}{
		{"a commit", true, []porcupine.Operation{at(0, 9, putBoth), at(1, 2, get(0, "")), at(3, 4, get(1, "x")), at(5, 6, getBoth("x", "x"))}},
		{"half a commit", false, []porcupine.Operation{at(0, 1, putBoth), at(2, 3, get(0, "x")), at(2, 3, get(1, ""))}},
		{"half a commit in one read", false, []porcupine.Operation{at(0, 9, putBoth), at(1, 2, getBoth("x", ""))}},
		{"one shard after the other", false, []porcupine.Operation{at(0, 9, putBoth), at(1, 2, get(0, "x")), at(3, 4, get(1, ""))}},
		{"a stale read", false, []porcupine.Operation{at(0, 1, putBoth), at(2, 3, getBoth("", ""))}},
		{"an unknown outcome that never comes", true, []porcupine.Operation{at(0, math.MaxInt64, lost), at(2, 3, getBoth("", ""))}},
		{"an unknown outcome that comes late", true, []porcupine.Operation{at(0, math.MaxInt64, lost), at(2, 3, get(0, "")), at(4, 5, getBoth("x", "x"))}},
		{"half an unknown outcome", false, []porcupine.Operation{at(0, math.MaxInt64, lost), at(2, 3, get(0, "x")), at(4, 5, get(1, ""))}},
		{"a conflict", true, []porcupine.Operation{at(0, 1, putBoth), at(2, 3, skew(0, 1, true, "x")), at(2, 3, skew(1, 0, false, "y"))}},
		{"write skew", false, []porcupine.Operation{at(0, 1, putBoth), at(2, 3, skew(0, 1, true, "x")), at(2, 3, skew(1, 0, true, "x"))}},
	} {
		if porcupine.CheckOperations(Serial, x.ops) != x.right {
			t.Errorf("%s must be right: %t", x.name, x.right)
		}
	}
}
