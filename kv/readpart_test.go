package kv_test

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

func lightReads(key []byte) []kv.Op {
	get := kv.Range{Interval: kv.Key(key)}
	return []kv.Op{kv.ReadPart{Part: kv.Txn{Else: []kv.Op{get}}}, kv.ReadPart{Part: kv.Txn{Compares: []kv.Compare{kv.Absent(key)}}, Since: 1}, kv.Scan{Op: get, Ticket: 1}}
}

func TestLightReadsNeedPermissionsAndTheirOwnShard(t *testing.T) {
	g := newGuarded(t)
	g.protocol = protocol.Newest
	for key, want := range map[string]kv.Code{"a": kv.CodeOK, "d": kv.CodeDenied} {
		for _, op := range lightReads([]byte(key)) {
			if code := g.do("reader", op).Code; code != want || !kv.ReadOnly(op) {
				t.Errorf("a user who may only read some keys gets %v for %+v", code, op)
			}
		}
	}
	k, _, foreign := newRoot(t, protocol.Newest)
	k.answers(kv.CodeOK, kv.InitShard{Header: firstRoot.Encode()})
	k.answers(kv.CodeForeignKey, inShard(lightReads(foreign)...)...)
	put := kv.Put{Key: foreign}
	k.answers(kv.CodeMalformed, kv.Scan{Op: put}, kv.ReadPart{Part: kv.Txn{Else: []kv.Op{put}}})
}

func TestReadPartNoticesPendingDeletesAndLostRevisions(t *testing.T) {
	g := newGuarded(t)
	g.protocol = protocol.Newest
	var last []byte
	var read int64
	for i := range 2100 { // more than a delete removes at once
		last = fmt.Appendf(nil, "k%04d", i)
		read = g.do(kv.Root, kv.Put{Key: last}).Revision
	}
	g.must(kv.Root, kv.DeleteRange{Interval: kv.Prefix([]byte("k"))})
	g.must(kv.Root, kv.Skip{Revision: read + 3})
	for offset, want := range []bool{false, true, false, true, false} {
		op := kv.ReadPart{Part: kv.Txn{Compares: []kv.Compare{kv.Absent(last)}}, Since: read + int64(offset)}
		if holds := g.do(kv.Root, op).Reply.(kv.TxnReply).Succeeded; holds != want {
			t.Errorf("I21: the check of a read %d revisions after the put holds: %t", offset, holds)
		}
	}
}

func TestReadPartSinceANegativeRevisionIsMalformed(t *testing.T) {
	k, _, _ := newRoot(t, protocol.Newest)
	k.answers(kv.CodeMalformed, kv.ReadPart{Since: -1})
}
