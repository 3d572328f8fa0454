package kv_test

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// The property tests of package thief show what grants forbid. These cases also show what they allow, and what a refusal names.
func TestGrantsAllowAndName(t *testing.T) {
	grants := machine.Grants{Limited: true, Prefixes: []machine.PrefixGrant{
		{Prefix: "log/", Right: machine.RightCreate}, {Prefix: "a", Right: machine.RightWrite}, {Prefix: "b", Right: machine.RightRead}}}
	put := func(key string, lease int64) kv.Op { return kv.Put{Key: []byte(key), Lease: lease} }
	read := func(from, to string) kv.Op { return kv.Range{Interval: interval(from, to)} }
	lacks := func(right machine.Right, prefix string) kv.Reply {
		return kv.MissingRight{Right: right, Prefix: []byte(prefix)}
	}
	once := kv.Txn{Compares: []kv.Compare{kv.Absent([]byte("log/1"))}, Then: []kv.Op{put("log/1", 0)}, Else: []kv.Op{read("log/1", "")}}
	rows := &memRows{}
	run := func(grants machine.Grants, op kv.Op) kv.Result {
		r, err := kv.DecodeResult(kv.Machine{}.Execute(rows, machine.Call{Protocol: protocol.Newest, Grants: grants, Op: op.Encode()}))
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	for _, op := range []kv.Op{kv.Grant{ID: 1, TTL: 60}, put("secret", 1), put("log/gone", 0), kv.DeleteRange{Interval: interval("log/gone", "")}} {
		run(machine.Grants{}, op)
	}
	for _, c := range []struct {
		op      kv.Op
		missing kv.Reply // nil if it is allowed
	}{
		{once, nil}, {once, nil}, {put("log/gone", 0), nil},
		{put("log/1", 0), lacks(machine.RightWrite, "log/1")},
		{kv.Txn{Then: []kv.Op{put("log/2", 0), put("log/1", 0)}}, lacks(machine.RightWrite, "log/1")},
		{kv.Grant{ID: 2, TTL: 60}, nil}, {put("a1", 2), nil}, {kv.KeepAlive{ID: 2}, nil},
		{put("log/3", 2), lacks(machine.RightWrite, "log/3")},
		{put("a2", 1), lacks(machine.RightWrite, "")}, // which must not name the lease's key
		{kv.Revoke{ID: 1}, lacks(machine.RightWrite, "")},
		{read("a", "c"), nil}, // across two grants
		{read("cat", "cow"), lacks(machine.RightRead, "c")},
		{read("b", "d"), lacks(machine.RightRead, "")},
		{kv.Changes{From: kv.Position{Revision: 2}, To: 1}, nil},
		{kv.Changes{From: kv.Position{Revision: 1}, To: 1}, lacks(machine.RightRead, "")},
		{kv.Queue{Ticket: 1, Writes: [][]byte{[]byte("b1")}, Bar: true}, lacks(machine.RightCreate, "b1")},
		{kv.CheckAdmin(), lacks(machine.RightAdmin, "")},
	} {
		writes := rows.writes
		r := run(grants, c.op)
		if c.missing == nil && r.Code != kv.CodeOK {
			t.Errorf("%T %+v fails with %v", c.op, c.op, r.Code)
		}
		refused := r.Code == kv.CodeNoRight && reflect.DeepEqual(r.Reply, c.missing) && rows.writes == writes
		if c.missing != nil && !refused {
			t.Errorf("%T %+v gives %+v; want %+v", c.op, c.op, r, c.missing)
		}
	}

	watch := machine.Call{Protocol: protocol.Newest, Grants: grants, Op: kv.Changes{}.Encode()}
	for key, want := range map[string]bool{"log/1": true, "secret": false} {
		ranges := []changes.Span{changes.SpanOf([]byte("a"), []byte("c")), changes.SpanOf([]byte(key), nil)}
		if _, _, ok := (kv.Machine{}).ChangeSource().Authorize(rows, watch, ranges, false); ok != want {
			t.Errorf("a subscription with %s opens: %t", key, ok)
		}
	}
}

func TestCreatePutsAKeyWhoseDeleteIsPending(t *testing.T) {
	k := tableKeyspace(t, "k")
	for i := range 2100 { // more than one operation deletes directly
		k.answers(kv.CodeOK, putText(fmt.Sprintf("k%04d", i), ""))
	}
	k.answers(kv.CodeOK, kv.DeleteRange{Interval: everything})
	k.with(machine.RightCreate, "").answers(kv.CodeOK, putText("k2099", ""))
	k.answers(kv.CodeNoRight, putText("k2099", ""))
}

// The log does not say that the put was refused, and the key that made it fail is lost.
func TestRecoveryDoesNotLetCreateReplaceALostKey(t *testing.T) {
	r := newMendRows()
	r.do(putText("k1", "entry"), 1)
	rest, m := r.without([]loss.Span{{Lo: []byte{2}, Hi: []byte{4}}}, 2, func([]byte) bool { return false }) // all versions and changes
	call := mendCall(putText("k1", "forged"), 2)
	call.Grants = machine.Grants{Limited: true, All: machine.RightCreate}
	m.Repeat(rest, call, func() []byte { return kv.Machine{}.Execute(rest, call) })
	if listed := listsKey(m.Finish(rest), "k1"); !listed || len(rest.pairs(2)) != 0 {
		t.Errorf("the keyspace has %+v, and the key is listed as lost: %t", rest.pairs(2), listed)
	}
}
