package kv_test

import (
	"testing"

	"github.com/tagma-db/tagma/kv"
)

func queueOps() []kv.Op {
	return []kv.Op{kv.Queue{Ticket: 1, Reads: [][]byte{[]byte("d")}}, kv.Queue{Ticket: 1, Writes: [][]byte{[]byte("a")}},
		kv.Queue{Ticket: 1, Writes: [][]byte{[]byte("a")}, Bar: true},
		kv.Prepare{Ticket: 1, MustHold: true, Part: kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("a")}}}}}
}

func TestTicketsNeedProtocol4AndPermissions(t *testing.T) {
	for version, want := range map[int]kv.Code{3: kv.CodeMalformed, 4: kv.CodeDenied} {
		g := newGuarded(t)
		g.protocol = version
		for _, op := range queueOps() {
			if code := g.do("reader", op).Code; code != want {
				t.Errorf("under protocol %d, a user who may only read other keys gets %v for %+v", version, code, op)
			}
		}
	}
}
