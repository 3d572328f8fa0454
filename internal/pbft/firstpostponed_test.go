package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestFirstRequestOfABatchCanBePostponed(t *testing.T) {
	params := message.Defaults()
	pool := newRequestPool(&params, 4)
	q := &message.Request{Keyspace: []byte("k"), Number: 1}
	pool.left[keyOf(q)] = departure{postponed: true}
	if pool.spentByOwnClient(q, []*message.Request{q}) {
		t.Error("the client is blamed although nothing ran before its request")
	}
}
