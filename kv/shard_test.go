package kv_test

import (
	"bytes"
	"fmt"
	"reflect"
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/kv"
)

var firstRoot = shard.Header{Table: shard.Table{Home: "default/tables/t/", ID: "abcdefghijkl", Roots: 2, Separator: "/", RouteDepth: 1}}

// newRoot returns the keyspace of firstRoot without its header, a route that it holds and one that it does not.
func newRoot(t *testing.T, protocol int) (k *recovered, own, foreign []byte) {
	k = newRecovered(t, protocol, 0, 0)
	k.call.Keyspace = []byte(firstRoot.RootNames()[0])
	for i := 0; own == nil || foreign == nil; i++ {
		if route := fmt.Appendf(nil, "%d/", i); firstRoot.Holds(route) {
			own = route
		} else {
			foreign = route
		}
	}
	return k, own, foreign
}

func (k *recovered) answers(want kv.Code, ops ...kv.Op) {
	k.Helper()
	for _, op := range ops {
		if got := k.do(op).Code; got != want {
			k.Errorf("%+v: %v; want %v", op, got, want)
		}
	}
}

func inShard(ops ...kv.Op) (wrapped []kv.Op) {
	for _, op := range ops {
		wrapped = append(wrapped, kv.InShard{Op: op})
	}
	return wrapped
}

func TestOnlyItsOwnRootTakesAHeaderOnce(t *testing.T) {
	k, own, _ := newRoot(t, 3)
	init := func(change func(*shard.Header)) kv.Op {
		h := firstRoot
		change(&h)
		return kv.InitShard{Header: h.Encode()}
	}
	k.answers(kv.CodeNoShard, kv.InShard{Op: kv.Put{Key: own}})
	k.answers(kv.CodeMalformed, kv.InitShard{Header: []byte("junk")})
	k.answers(kv.CodeWrongShard, init(func(h *shard.Header) { h.Root = 1 }), init(func(h *shard.Header) { h.ID = "bbcdefghijkl" }),
		init(func(h *shard.Header) { h.Depth = 1 }), init(func(h *shard.Header) { h.Extra = []byte{1} }),
		init(func(h *shard.Header) { h.Children = [2]string{h.Home + "a", h.Home + "b"} }))
	if r := k.do(kv.GetShard{}); len(r.Reply.(kv.ShardReply).Header) > 0 {
		t.Fatalf("a refusal left %+v", r)
	}
	k.answers(kv.CodeOK, init(func(*shard.Header) {}), init(func(*shard.Header) {}), kv.InShard{Op: kv.Put{Key: own}})
	k.answers(kv.CodeWrongShard, init(func(h *shard.Header) { h.Separator = ":" }))
	if r := k.do(kv.GetShard{}); !bytes.Equal(r.Reply.(kv.ShardReply).Header, firstRoot.Encode()) || r.Revision != 2 {
		t.Errorf("the header reads as %+v", r)
	}
	if r := k.do(kv.Access{Do: kv.AccessStatus}).Reply.(kv.AccessReply); r.Rules != 1 || r.Enabled {
		t.Errorf("the header shows in the access rules: %+v", r)
	}
}

func TestOrderedShardsNeedProtocol8(t *testing.T) {
	h := firstRoot
	h.Ordered = true
	init, last := kv.InitShard{Header: h.Encode()}, []byte("i:ffffffffffffffff/")
	old, _, _ := newRoot(t, 7)
	old.answers(kv.CodeWrongShard, init)

	k, _, _ := newRoot(t, 8)
	k.answers(kv.CodeOK, init, kv.InShard{Op: kv.Put{Key: []byte("i:0000000000000000/")}})
	k.answers(kv.CodeForeignKey, kv.Put{Key: last}, kv.InShard{Op: kv.Put{Key: last}})
	k.answers(kv.CodeWrongShard, kv.InitShard{Header: firstRoot.Encode()})
}

func TestShardRefusesForeignKeys(t *testing.T) {
	k, own, foreign := newRoot(t, 3)
	k.answers(kv.CodeOK, kv.InitShard{Header: firstRoot.Encode()})
	puts := func(key []byte) []kv.Op {
		return []kv.Op{kv.Put{Key: key}, kv.As{User: "u", Op: kv.Put{Key: key}}, kv.Txn{Else: []kv.Op{kv.Txn{Then: []kv.Op{kv.Put{Key: key}}}}}}
	}
	others := func(key []byte) []kv.Op {
		return []kv.Op{kv.Range{Interval: kv.Key(key)}, kv.Range{Interval: kv.Prefix(key)}, kv.DeleteRange{Interval: kv.Key(key)},
			kv.Txn{Compares: []kv.Compare{kv.Absent(key)}}, kv.KeyChanges{Keys: kv.Key(key)}}
	}
	k.answers(kv.CodeOK, inShard(append(puts(own), others(own)...)...)...)
	k.answers(kv.CodeOK, inShard(kv.Range{Interval: everything}, kv.DeleteRange{Interval: everything}, kv.Grant{ID: 1, TTL: 9})...)
	k.answers(kv.CodeForeignKey, inShard(append(puts(foreign), others(foreign)...)...)...)
	k.answers(kv.CodeOK, append(puts(own), others(foreign)...)...)
	k.answers(kv.CodeForeignKey, append(puts(foreign), kv.Replay{Events: []kv.Event{{KV: kv.KV{Key: foreign}}}})...)
}

func TestPointerNamesItsChildren(t *testing.T) {
	k, own, _ := newRoot(t, 3)
	h := firstRoot
	h.Children = [2]string{h.ChildName(h.Child(0), 0), h.ChildName(h.Child(1), 0)}
	kv.SetHeader(k, &h)
	ops := []kv.Op{kv.Put{Key: own}, kv.Range{Interval: everything}, kv.Grant{ID: 1, TTL: 9}, kv.KeepAlive{ID: 1}, kv.TimeToLive{ID: 1},
		kv.Compact{Revision: 1}, kv.Access{Do: kv.RoleAdd, Role: "r"}, kv.Drop{}, kv.TokenLogin{}, kv.InitShard{Header: firstRoot.Encode()}}
	for _, op := range append(inShard(append(ops, kv.Changes{})...), ops...) {
		want := kv.Result{Code: kv.CodeSplit, Revision: 1, Reply: kv.ShardReply{Header: h.Encode()}}
		if r := k.do(op); !reflect.DeepEqual(r, want) {
			t.Errorf("%+v: %+v", op, r)
		}
		raw, _, reads := kv.Machine{}.Read(k, k.call)
		if want.Revision = 0; reads && !bytes.Equal(raw, want.Encode()) {
			t.Errorf("%+v reads as %x", op, raw)
		}
	}
	k.answers(kv.CodeCompacted, kv.Changes{})
	k.answers(kv.CodeOK, kv.GetShard{}, kv.GetLimits{}, kv.InShard{Op: kv.Access{Do: kv.RoleAdd, Role: "r"}, EvenIfSplit: true})
	k.answers(kv.CodeMalformed, kv.InShard{Op: kv.Put{Key: own}, EvenIfSplit: true}, kv.InShard{Op: kv.InShard{Op: kv.GetShard{}}})
	for op, want := range map[string]bool{string(kv.GetShard{}.Encode()): true, string(kv.InShard{Op: kv.Range{Interval: everything}}.Encode()): false} {
		k.call.Op = []byte(op)
		if _, ok := (kv.Machine{}).MayProve(k, k.call); ok != want {
			t.Errorf("%x may be proven: %v", op, ok)
		}
	}
}

func TestShardsNeedProtocol3(t *testing.T) {
	k, own, _ := newRoot(t, 2)
	init := kv.InitShard{Header: firstRoot.Encode()}
	m, put, free := kv.Machine{}, kv.InShard{Op: kv.Put{Key: own}}, []kv.Op{init, kv.As{User: "u", Op: init}, kv.GetShard{}}
	k.answers(kv.CodeMalformed, append(free, put, kv.InShard{Op: kv.Put{}})...)
	if !m.Grows(put.Encode()) || m.FirstProtocol(put.Encode()) != 3 {
		t.Errorf("%+v needs no room, or no new protocol", put)
	}
	for _, op := range free {
		if m.Grows(op.Encode()) {
			t.Errorf("%+v is refused at the quota, where earlier releases call it malformed", op)
		}
	}
}
