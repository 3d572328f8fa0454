package pbft

import "testing"

func TestFirstRequestOfABatchCanBePostponed(t *testing.T) {
	params := Defaults()
	pool := newRequestPool(&params, 4)
	q := &Request{Keyspace: []byte("k"), Number: 1}
	pool.left[keyOf(q)] = departure{postponed: true}
	if pool.spentByOwnClient(q, []*Request{q}) {
		t.Error("the client is blamed although nothing ran before its request")
	}
}
