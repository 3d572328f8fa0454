package readtxn

import (
	"testing"

	"github.com/tagma-db/tagma/kv"
)

func TestRoundWithAPartThatWasNotReadStartsAgainAndThenLocks(t *testing.T) {
	r := New(make([]kv.Txn, 2))
	round := []kv.Result{{Revision: 7, Reply: kv.PrepareReply{Holds: true}}, {Revision: 8, Reply: kv.TxnReply{}}}
	for range Attempts - 1 {
		if v := r.Step(round); v != Continue || r.Op(0).Since != 0 {
			t.Fatalf("the verdict is %d, and the next round checks revision %d", v, r.Op(0).Since)
		}
	}
	if v := r.Step(round); v != Lock {
		t.Errorf("the last verdict is %d", v)
	}
}
