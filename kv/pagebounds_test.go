package kv_test

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// Answers are replicated results, so all releases must end a page at the same item.
func TestPagesOfEventsAndLeaseKeysEndAtTheSameItem(t *testing.T) {
	const page, lease = 4096, 1
	v := &versioned{protocol: protocol.Newest}
	v.do(t, kv.Grant{ID: lease, TTL: 100})
	var last int64
	for i := range page + 1 {
		last = v.do(t, kv.Put{Key: numbered(i), Lease: lease}).Revision
	}
	for version, events := range map[int]int{protocol.V8: page, protocol.V9: 1024} {
		v.protocol = version
		changes := v.do(t, kv.Changes{From: kv.Position{Revision: last - page}, To: last}).Reply.(kv.ChangesReply)
		if len(changes.Events) != events || changes.Next.Revision != last-page+int64(events) {
			t.Errorf("in version %d, a page has %d events, and the next begins at %+v", version, len(changes.Events), changes.Next)
		}
	}
	keys := v.do(t, kv.LeaseKeys{ID: lease}).Reply.(kv.RangeReply)
	if len(keys.KVs) != page || string(keys.Rest) != string(numbered(page)) {
		t.Errorf("a page has %d keys, and the next begins at %q", len(keys.KVs), keys.Rest)
	}
}

func TestPartAtThePresentRevisionIsShort(t *testing.T) {
	const keys, valueBytes = 4, 100 << 10
	v := &versioned{protocol: protocol.Newest}
	var last int64
	for i := range keys {
		last = v.do(t, kv.Put{Key: numbered(i), Value: make([]byte, valueBytes)}).Revision
	}
	for revision, want := range map[int64]int{0: 2, last: keys} {
		reply := v.do(t, kv.Range{Interval: everything, Revision: revision, Part: true}).Reply.(kv.RangeReply)
		if len(reply.KVs) != want {
			t.Errorf("a part at revision %d has %d pairs, want %d", revision, len(reply.KVs), want)
		}
	}
}

// Otherwise a watch would never pass it.
func TestEventLargerThanAPageGetsOneOfItsOwn(t *testing.T) {
	v := &versioned{protocol: protocol.Newest}
	put := kv.Put{Key: []byte("k"), Value: make([]byte, kv.MaxPayload/2+1)}
	v.do(t, put)
	first, last := v.do(t, put).Revision, v.do(t, put).Revision
	reply := v.do(t, kv.Changes{From: kv.Position{Revision: first}, To: last, PrevKV: true}).Reply.(kv.ChangesReply)
	if len(reply.Events) != 1 || reply.Next.Revision != last {
		t.Errorf("a page has %d events, and the next begins at %+v", len(reply.Events), reply.Next)
	}
}

func TestChangesOfAKeySkipItsOlderVersions(t *testing.T) {
	const versions = 200
	v := &countedScans{versioned: versioned{protocol: protocol.Newest}}
	var last int64
	for range versions {
		last = v.do(t, kv.Put{Key: []byte("k")}).Revision
	}
	op := kv.KeyChanges{Changes: kv.Changes{From: kv.Position{Revision: last}, To: last}, Keys: kv.Key([]byte("k"))}
	r, err := kv.DecodeResult(kv.Machine{}.Execute(v, machine.Call{Op: op.Encode(), Time: 1, Protocol: v.protocol}))
	if err != nil {
		t.Fatal(err)
	}
	if events := r.Reply.(kv.ChangesReply).Events; len(events) != 1 || v.passed > versions/4 {
		t.Errorf("%d events were found by passing %d rows", len(events), v.passed)
	}
}

type countedScans struct {
	versioned
	passed int
}

func (c *countedScans) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	c.versioned.Scan(lo, hi, func(key, value []byte) bool {
		c.passed++
		return yield(key, value)
	})
}
