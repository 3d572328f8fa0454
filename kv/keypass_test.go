package kv_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// countedDeletes is a keyspace that counts the deletes of rows that do not exist, which cost as
// much as others.
type countedDeletes struct {
	versioned
	needless int
}

const tagVersion, tagKeyPass = 2, 63

func (p *countedDeletes) Delete(key []byte) {
	if _, ok := p.find(key); !ok && key[0] == tagVersion {
		p.needless++
	}
	p.versioned.Delete(key)
}

func (v *versioned) hasPass() bool {
	_, ok := v.find([]byte{tagKeyPass})
	return ok
}

func (v *versioned) versions() int { return len(v.between([]byte{tagVersion}, []byte{tagVersion + 1})) }

// churn draws a revision of many changes to a few keys, with near and far values.
func churn(random *rand.Rand) kv.Op {
	var txn kv.Txn
	for _, i := range random.Perm(40)[:20] {
		var op kv.Op = kv.Put{Key: numbered(i), Value: bytes.Repeat([]byte{byte(random.Uint32())}, 510+random.IntN(4))}
		if random.IntN(4) == 0 {
			op = kv.DeleteRange{Interval: kv.Key(numbered(i))}
		}
		txn.Then = append(txn.Then, op)
	}
	return txn
}

// Protocol version 2 has no key pass, so it defines what readers see during a sweep and which
// rows remain after it. In odd runs the keyspace moves to a group of that version and back.
func TestKeyPassChangesNoOutcome(t *testing.T) {
	for seed := range uint64(4) {
		random := rand.New(rand.NewPCG(seed, 2))
		plain, keyed := &versioned{protocol: 2}, &versioned{protocol: 3}
		var revision int64
		both := func(op kv.Op) {
			want, got := plain.do(t, op), keyed.do(t, op)
			if revision = want.Revision; !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d, revision %d: %T is answered differently", seed, revision, op)
			}
		}
		passes := 0
		for round := range 3 {
			for range 100 {
				both(churn(random))
			}
			keyed.protocol = 3
			floor := revision - random.Int64N(3)
			if both(kv.Compact{Revision: floor}); keyed.hasPass() {
				passes++
			}
			for i := range 8 {
				both(churn(random))
				both(kv.Range{Interval: everything, Revision: floor})
				both(kv.Changes{From: kv.Position{Revision: floor}, To: floor + 1, PrevKV: true})
				if i == 3 && round == 1 {
					floor += 3
					both(kv.Compact{Revision: floor})
				}
				if i == 5 && round < 2 && seed%2 == 1 {
					keyed.protocol = 2
				}
			}
		}
		for plain.step() || keyed.step() {
		}
		if passes == 0 || !bytes.Equal(keyed.dump(), plain.dump()) {
			t.Errorf("seed %d: after %d passes, %d rows differ from the %d of a plain sweep", seed, passes, len(keyed.rows), len(plain.rows))
		}
	}
}

// Among many keys without history, the pass gives up before it reaches the hot ones.
// Either way, each replaced version is deleted exactly once, in bounded steps.
func TestKeyPassFollowsTheHistory(t *testing.T) {
	const hot, history = 50, 4000
	for _, cold := range []int{0, 5000} {
		p := &countedDeletes{versioned: versioned{protocol: 3, limits: machine.Limits{TxnOps: 5000}}}
		do := func(op kv.Op) int64 {
			r, err := kv.DecodeResult(kv.Machine{}.Execute(p, machine.Call{Op: op.Encode(), Time: 1, Protocol: 3, Limits: p.limits}))
			if err != nil || r.Code != kv.CodeOK {
				t.Fatal(r.Code, err)
			}
			return r.Revision
		}
		putAll := func(prefix string, count int) int64 {
			var txn kv.Txn
			for i := range count {
				txn.Then = append(txn.Then, kv.Put{Key: fmt.Appendf(nil, "%s%05d", prefix, i)})
			}
			return do(txn)
		}
		putAll("cold", cold)
		for range history / hot {
			putAll("hot", hot)
		}
		do(kv.Compact{Revision: putAll("last", 1)})
		before := p.versions()
		kv.Machine{}.Expire(p, 1)
		if deleted := before - p.versions(); !p.hasPass() || (deleted == 0) != (cold > 0) {
			t.Errorf("%d cold keys: the first step of the pass deleted %d versions", cold, deleted)
		}
		for p.writes = 0; (kv.Machine{}).Due(p) != 0; p.writes = 0 {
			if (kv.Machine{}).Expire(p, 1); p.writes > 2*1024+3 {
				t.Fatalf("%d cold keys: a step wrote %d rows", cold, p.writes)
			}
		}
		if p.versions() != cold+hot+1 || p.needless > 0 || p.hasPass() {
			t.Errorf("%d cold keys: %d versions remain, and %d were deleted twice", cold, p.versions(), p.needless)
		}
	}
}

// Single puts share their steps, and still sweep faster than they write.
func TestSinglePutsFinishASweep(t *testing.T) {
	const history = 3000
	v := &versioned{protocol: 3}
	for i := range history {
		v.do(t, kv.Put{Key: numbered(i % 10)})
	}
	v.do(t, kv.Compact{Revision: history})
	for puts := 0; (kv.Machine{}).Due(v) != 0; puts++ {
		if v.do(t, kv.Put{Key: numbered(puts % 10)}); puts > history*3/4 {
			t.Fatalf("the sweep is not over after %d puts", puts)
		}
	}
}

// sweptAlike runs a scenario and its background work with and without a key pass, and compares the rows.
func sweptAlike(t *testing.T, scenario func(v *versioned)) {
	t.Helper()
	plain, keyed := &versioned{protocol: 2}, &versioned{protocol: 3}
	scenario(plain)
	if scenario(keyed); !keyed.hasPass() {
		t.Fatal("the scenario starts no pass")
	}
	for plain.step() || keyed.step() {
	}
	if !bytes.Equal(keyed.dump(), plain.dump()) {
		t.Errorf("%d rows differ from the %d of a plain sweep", len(keyed.rows), len(plain.rows))
	}
}

// A pass that ran ahead of the tombstones would keep their keys' last versions. The sweep
// would then remove only the tombstones, and the keys would exist again.
func TestKeyPassWaitsForPendingDeletes(t *testing.T) {
	sweptAlike(t, func(v *versioned) {
		v.do(t, kv.Grant{ID: 1, TTL: 60})
		for i := range 2100 {
			v.do(t, kv.Put{Key: numbered(i), Lease: 1})
		}
		v.do(t, kv.Compact{Revision: v.do(t, kv.Revoke{ID: 1}).Revision})
	})
}

// The pass keeps all versions of its own revision, and those that later revisions replace.
// After a further compaction the sweep must delete them itself.
func TestKeyPassLeavesLaterHistoryToTheSweep(t *testing.T) {
	sweptAlike(t, func(v *versioned) {
		for i := range 2500 {
			v.do(t, kv.Put{Key: numbered(i % 10)})
		}
		last := kv.Interval{Key: []byte{0xff}, End: []byte{0}}
		twice := v.do(t, kv.Txn{Then: []kv.Op{kv.Put{Key: last.Key}, kv.DeleteRange{Interval: last}}}).Revision
		v.do(t, kv.Compact{Revision: twice})
		v.step() // the whole pass
		if events := v.events(t, last, twice, twice); len(events) != 2 {
			t.Fatalf("the compacted revision has %d events", len(events))
		}
		v.do(t, kv.Compact{Revision: v.do(t, kv.DeleteRange{Interval: kv.Key(numbered(0))}).Revision})
	})
}

// A pass may run out of credit before, at or after the last version of a deleted key. The key
// would exist again if the pass and the sweep left that version to each other.
func TestKeyPassMayEndWithinAKey(t *testing.T) {
	for credit := range uint64(3) {
		sweptAlike(t, func(v *versioned) {
			first := []byte("a")
			v.do(t, kv.Put{Key: first})
			for i := range 1100 {
				v.do(t, kv.Put{Key: numbered(i % 10)})
			}
			v.do(t, kv.Compact{Revision: v.do(t, kv.DeleteRange{Interval: kv.Key(first)}).Revision})
			if pass, ok := v.Get([]byte{tagKeyPass}); ok { // cheaper than the thousands of rows that would use it up
				v.Set([]byte{tagKeyPass}, slices.Concat(pass[:8], binary.BigEndian.AppendUint64(nil, credit), pass[16:]))
			}
		})
	}
}

// A step ends after 16,384 rows even if it finds nothing to delete.
func TestKeyPassVisitsBoundedRows(t *testing.T) {
	const rowsPerKey = 1 + 8000/64
	v := &versioned{protocol: 3}
	for i := range longKeyCount {
		v.do(t, kv.Put{Key: longKeys{}.key(i)})
	}
	for range 1100 {
		v.do(t, kv.Put{Key: []byte{0xff}})
	}
	v.do(t, kv.Compact{Revision: longKeyCount + 1100})
	before := v.versions()
	if v.step(); !v.hasPass() || v.versions() != before {
		t.Errorf("one step passed keys that count as %d rows", longKeyCount*rowsPerKey)
	}
}

// If each compaction began a new pass, the sweep would never reach the change rows.
func TestFrequentCompactionsFinishASweep(t *testing.T) {
	const history = 4000
	v := &versioned{protocol: 3}
	for i := range history {
		v.do(t, kv.Put{Key: numbered(i % 10)})
	}
	for range 20 {
		v.do(t, kv.Compact{Revision: v.do(t, kv.Put{Key: numbered(0)}).Revision})
	}
	if len(v.rows) > 100 {
		t.Errorf("10 keys have %d rows after 20 compactions", len(v.rows))
	}
}

// Where a step ends is replicated state, so all releases must visit the same rows.
func TestKeyPassStepEndsExactlyAtItsBudget(t *testing.T) {
	const keyBytes, rowsPerKey = 8150, 128
	const visited = 16384 / rowsPerKey
	v := &versioned{protocol: 3}
	for i := range visited + 2 {
		v.do(t, kv.Put{Key: append(numbered(i), bytes.Repeat([]byte{'k'}, keyBytes-len(numbered(i)))...)})
	}
	for range 1100 {
		v.do(t, kv.Put{Key: []byte{0xff}})
	}
	v.do(t, kv.Compact{Revision: visited + 1100})
	v.step()
	next := v.between([]byte{tagVersion}, []byte{tagVersion + 1})[visited].key
	if pass, _ := v.Get([]byte{tagKeyPass}); 1+len(next)/64 != rowsPerKey || !bytes.HasSuffix(pass, []byte(next)) {
		t.Errorf("with keys of %d bytes, the step has not ended after %d of them", len(next), visited)
	}
}
