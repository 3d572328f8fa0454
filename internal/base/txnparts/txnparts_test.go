package txnparts

import (
	"errors"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/kv"
)

func TestWithin(t *testing.T) {
	whole := Store{"shop", "orders"}
	for named, want := range map[Store]Store{
		{}:               whole,
		{"shop", ""}:     {"shop", ""},
		{"", "stock"}:    {"shop", "stock"},
		{"bank", "cash"}: {"bank", "cash"},
	} {
		if got := named.Within(whole); got != want {
			t.Errorf("%#v is %v, want %v", named, got, want)
		}
	}
}

func TestRepliesFollowTheOperations(t *testing.T) {
	var txn Txn
	a, b, c, op := Store{Keyspace: "a"}, Store{Keyspace: "b"}, Store{Keyspace: "a", Table: "c"}, kv.DeleteRange{}
	if err := errors.Join(txn.If(c, kv.Compare{}), txn.Then(a, op), txn.Then(b, op), txn.Then(a, op), txn.Else(b, op), txn.Else(a, op)); err != nil {
		t.Fatal(err)
	}
	reply := func(succeeded bool, numbers ...int64) kv.TxnReply {
		r := kv.TxnReply{Succeeded: succeeded}
		for _, n := range numbers {
			r.Replies = append(r.Replies, kv.DeleteReply{Deleted: n})
		}
		return r
	}
	if got := txn.Merge([]kv.TxnReply{reply(true), reply(true, 1, 3), reply(true, 2)}); !reflect.DeepEqual(got, reply(true, 1, 2, 3)) {
		t.Errorf("Then gives %+v", got)
	}
	if got := txn.Merge([]kv.TxnReply{reply(false), reply(false, 2), reply(false, 1)}); !reflect.DeepEqual(got, reply(false, 1, 2)) {
		t.Errorf("Else gives %+v", got)
	}
}

func TestPartsAreBounded(t *testing.T) {
	var txn Txn
	for i := range 2 * 256 {
		if err := txn.If(Store{Table: strconv.Itoa(i % 256)}, kv.Compare{}); err != nil {
			t.Fatal(err)
		}
	}
	if err := txn.Then(Store{}, kv.Put{}); err == nil || !strings.Contains(err.Error(), "more than 256") || len(txn.Parts) != 256 {
		t.Errorf("the 257th part: %v", err)
	}
}
