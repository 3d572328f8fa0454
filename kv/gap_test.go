package kv_test

import (
	"bytes"
	"testing"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// recovered is a keyspace under a protocol version and a floor.
type recovered struct {
	*testing.T
	*memRows
	call machine.Call
}

func newRecovered(t *testing.T, protocol int, floor uint64, puts int) *recovered {
	k := &recovered{t, &memRows{}, machine.Call{Protocol: protocol}}
	for range puts {
		k.put()
	}
	k.call.Floor = floor
	return k
}

func (k *recovered) Protocol() int { return k.call.Protocol }

func (k *recovered) do(op kv.Op) kv.Result {
	k.Helper()
	k.call.Op = op.Encode()
	r, err := kv.DecodeResult(kv.Machine{}.Execute(k, k.call))
	if err != nil {
		k.Fatal(err)
	}
	return r
}

func (k *recovered) put() int64 { return k.do(kv.Put{Key: []byte("k")}).Revision }

// compacted requires what reads at revisions report as compacted; 0 means that they succeed.
func (k *recovered) compacted(op func(revision int64) kv.Op, want int64, revisions ...int64) {
	k.Helper()
	for _, revision := range revisions {
		if r := k.do(op(revision)); r.Compacted != want || (r.Code == kv.CodeOK) != (want == 0) {
			k.Errorf("%+v: %v, compacted at %d; want %d", op(revision), r.Code, r.Compacted, want)
		}
	}
}

func readAt(revision int64) kv.Op { return kv.Range{Interval: everything, Revision: revision} }

func watchFrom(revision int64) kv.Op {
	return kv.Changes{From: kv.Position{Revision: revision}, To: min(revision-1, 1)}
}

func TestBumpLeavesAGap(t *testing.T) {
	k := newRecovered(t, 3, 0, 4)
	kv.Machine{}.Bump(k, machine.Bump{To: 1000})
	if revision := k.put(); revision != 1001 {
		t.Fatalf("the next revision is %d", revision)
	}
	kv.Machine{}.Bump(k, machine.Bump{By: 999})
	k.compacted(readAt, 0, 1, 2, 5, 1000, 1001, 2000)
	k.compacted(readAt, 1000, 6, 999)
	k.compacted(readAt, 2000, 1002, 1999)
	k.compacted(watchFrom, 0, 2, 6, 1000, 1001, 1002, 2000, 2001)
	k.compacted(watchFrom, 1000, 7, 999)
	k.compacted(watchFrom, 2000, 1003)
	events := k.do(kv.Changes{From: kv.Position{Revision: 5}, To: 2000, PrevKV: true}).Reply.(kv.ChangesReply).Events
	if len(events) != 2 || events[0].KV.Mod != 5 || events[1].KV.Mod != 1001 || events[1].Prev.Mod != 5 || events[1].KV.Create != 2 {
		t.Errorf("across the gap, a watch sees %+v", events)
	}
}

func TestBumpBeforeProtocol3(t *testing.T) {
	for protocol := 1; protocol <= 2; protocol++ {
		k := newRecovered(t, protocol, 0, 4)
		kv.Machine{}.Bump(k, machine.Bump{To: 1000})
		k.compacted(readAt, 0, 3, 7) // as the released builds answer
		if revision := k.put(); revision != 1001 {
			t.Errorf("protocol %d: the next revision is %d", protocol, revision)
		}
		for _, op := range []kv.Op{kv.Skip{Revision: 2000}, kv.As{User: "u", Op: kv.Skip{Revision: 2000}}} {
			_, _, reads := kv.Machine{}.Read(k, machine.Call{Protocol: protocol, Op: op.Encode()})
			if r := k.do(op); r.Code != kv.CodeMalformed || !reads {
				t.Errorf("protocol %d knows %+v: %v", protocol, op, r.Code)
			}
		}
		k.call.Protocol = 3
		k.compacted(readAt, 1000, 7)
	}
}

func TestMarkCompacted(t *testing.T) {
	for protocol := 1; protocol <= 3; protocol++ {
		k := newRecovered(t, protocol, 0, 4)
		kv.Machine{}.Bump(k, machine.Bump{By: 100, Compact: true})
		k.compacted(readAt, 105, 5, 6, 104)
		k.compacted(watchFrom, 105, 6, 104)
		if pairs := k.do(readAt(105)).Reply.(kv.RangeReply).KVs; len(pairs) != 1 || pairs[0].Mod != 5 || k.put() != 106 {
			t.Errorf("protocol %d: the keys are %+v", protocol, pairs)
		}
	}
}

func TestFloorCoversLostKeyspaces(t *testing.T) {
	k := newRecovered(t, 3, 1000, 0)
	k.compacted(readAt, 1000, 2, 999)
	k.compacted(watchFrom, 1000, 3)
	k.compacted(watchFrom, 0, 2)
	k.do(kv.Put{Key: []byte("k"), Lease: 1})
	k.do(kv.DeleteRange{Interval: everything})
	if k.writes > 0 {
		t.Fatal("operations that change nothing have written rows")
	}
	if first, second := k.put(), k.put(); first != 1001 || second != 1002 {
		t.Errorf("the first revisions are %d and %d", first, second)
	}
	k.compacted(watchFrom, 1000, 3, 999)
	k.compacted(watchFrom, 0, 2, 1001)

	imported := newRecovered(t, 3, 1000, 0)
	if imported.do(kv.Replay{Revision: 7}); imported.put() != 8 {
		t.Error("an import does not keep its revisions")
	}
	if newRecovered(t, 2, 1000, 0).put() != 2 {
		t.Error("protocol 2 has a floor")
	}
}

func TestSkip(t *testing.T) {
	k := newRecovered(t, 3, 0, 4)
	for revision, want := range map[int64]kv.Code{4: kv.CodeOldRevision, -1: kv.CodeOldRevision, 1<<62 + 1: kv.CodeMalformed, 5: kv.CodeOK} {
		if r := k.do(kv.Skip{Revision: revision}); r.Code != want || r.Revision != 5 {
			t.Errorf("skipping to %d: %v at revision %d", revision, r.Code, r.Revision)
		}
	}
	for i := range int64(200) {
		k.do(kv.Skip{Revision: 10 * (i + 1)})
	}
	k.compacted(readAt, 0, 5, 1990)
	k.compacted(readAt, 2000, 1995)
	k.compacted(readAt, 1370, 6, 1365) // the oldest gaps have become one
	raw := kv.Skip{Revision: 7}.Encode()
	if op, err := kv.DecodeOp(raw); err != nil || !bytes.Equal(op.Encode(), raw) {
		t.Errorf("%x decodes as %+v, %v", raw, op, err)
	}
}
