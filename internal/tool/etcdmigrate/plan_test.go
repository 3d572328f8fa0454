package etcdmigrate

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestLimitsMatchTheStore checks that the planner and package kv start refusing at the same point.
func TestLimitsMatchTheStore(t *testing.T) {
	rows, p, ttls := storage.NewMemRows(), newPlanner(kv.LimitsAt(1, machine.Limits{})), map[int64]int64{7: 60}
	execute := func(op kv.Op) kv.Code {
		r, err := kv.DecodeResult(kv.Machine{}.Execute(rows, machine.Call{Op: op.Encode()}))
		check(t, err)
		return r.Code
	}
	revision := int64(2)
	put := func(key, value []byte, lease int64) (accepted bool) {
		events := []kv.Event{{KV: kv.KV{Key: key, Value: value, Create: revision, Mod: revision, Version: 1, Lease: lease}}}
		_, err := p.next(events, ttls)
		code := execute(kv.As{User: strings.Repeat("u", kv.MaxName), Salt: [16]byte{1}, Op: kv.Replay{Events: events, Revision: revision}})
		if (err == nil) != (code == kv.CodeOK) {
			t.Fatalf("revision %d: the planner says %v, the store %v", revision, err, code)
		}
		revision++
		return err == nil
	}
	if !put([]byte("z"), make([]byte, maxReplayBytes(p.limits)-eventOverhead-1), 0) || !put(bytes.Repeat([]byte("z"), kv.MaxKey), nil, 0) || put(make([]byte, kv.MaxKey+1), nil, 0) {
		t.Error("wrong limits for keys and values")
	}

	// These keys weigh 15 in a lease and 16 in a delete.
	key := func(i int) []byte { return fmt.Appendf(nil, "\x00%03835d", i) }
	const leased, deleted = maxLeaseWeight / 15, maxDeleteWeight / 16
	if code := execute(kv.Grant{ID: 7, TTL: 60}); code != kv.CodeOK {
		t.Fatal(code)
	}
	var deletes []kv.Event
	for i := range deleted + 1 {
		if accepted := put(key(i), nil, 7); accepted != (i < leased) {
			t.Fatalf("key %d of the lease: accepted %v", i, accepted)
		} else if !accepted {
			put(key(i), nil, 0)
		}
		deletes = append(deletes, kv.Event{Deleted: true, KV: kv.KV{Key: key(i), Mod: 9999}})
	}
	_, err := p.next(deletes, ttls)
	if code := execute(kv.DeleteRange{Interval: kv.Prefix([]byte{0})}); code != kv.CodeTooManyKeys || err == nil || !strings.Contains(err.Error(), "compaction --physical 9999") {
		t.Fatalf("one delete too many: the planner says %v, the store %v", err, code)
	}
	s, err := p.next(deletes[:deleted], ttls)
	check(t, err)
	if execute(s.op) != kv.CodeOK {
		t.Error("the store refuses the largest planned delete")
	}
	if execute(kv.Replay{Revision: maxRevision + 1}) == kv.CodeOK || execute(kv.Replay{Revision: maxRevision}) != kv.CodeOK {
		t.Error("wrong limit for revisions")
	}
}
