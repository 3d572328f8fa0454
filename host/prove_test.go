package host

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
)

func TestProofQueueIsBoundedAndFair(t *testing.T) {
	var q proofQueue
	for client := range 5 {
		for nonce := range 1000 {
			q.push(proofRequest{&control.Query{Principal: [32]byte{byte(client)}}, uint64(nonce / 2)})
		}
	}
	if q.waiting != proofsWaiting+1 {
		t.Errorf("%d requests wait", q.waiting)
	}
	for turn := range 9 {
		if r, ok := q.pop(0); !ok || int(r.Principal[0]) != turn%5 || r.nonce != uint64(turn/5) {
			t.Fatalf("turn %d: %+v", turn, r)
		}
	}
	q.debt = proofBurst + proofRate
	if _, ok := q.pop(1); ok {
		t.Error("a proof has started above the rate limit")
	}
	if _, ok := q.pop(2); !ok {
		t.Error("the rate limit has not recovered")
	}
}
