package kv_test

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/kv"
)

func ExampleKey() {
	one, all := kv.Key([]byte("jobs/")), kv.Prefix([]byte("jobs/"))
	fmt.Println(one.Contains([]byte("jobs/7")), all.Contains([]byte("jobs/7")))
	// Output: false true
}

// A compare-and-swap replaces a value only if nobody has written the key since it was read.
// Pass the transaction to client.Client.Txn.
func ExampleModIs() {
	read := kv.KV{Key: []byte("jobs/7"), Value: []byte("queued"), Mod: 12}
	swap := kv.Txn{
		Compares: []kv.Compare{kv.ModIs(read.Key, read.Mod)},
		Then:     []kv.Op{kv.Put{Key: read.Key, Value: []byte("running")}},
		Else:     []kv.Op{kv.Range{Interval: kv.Key(read.Key)}},
	}
	fmt.Println(kv.ReadOnly(swap))
	// Output: false
}

func TestConditions(t *testing.T) {
	rows, key, other := &memRows{}, []byte("k"), []byte("k2")
	first := execute(t, rows, kv.Put{Key: key, Value: []byte("old")}.Encode()).Revision
	last := execute(t, rows, kv.Put{Key: key, Value: []byte("new")}.Encode()).Revision
	for _, c := range []struct {
		condition kv.Compare
		holds     bool
	}{
		{kv.Absent(key), false}, {kv.Absent(other), true},
		{kv.ModIs(key, last), true}, {kv.ModIs(key, first), false}, {kv.ModIs(other, 0), true},
		{kv.ValueIs(key, []byte("new")), true}, {kv.ValueIs(key, []byte("old")), false}, {kv.ValueIs(other, nil), false},
	} {
		result := execute(t, rows, kv.Txn{Compares: []kv.Compare{c.condition}}.Encode())
		if reply, ok := result.Reply.(kv.TxnReply); !ok || reply.Succeeded != c.holds {
			t.Errorf("%+v: got %+v, want it to hold: %v", c.condition, result, c.holds)
		}
	}
}
