package kv_test

import (
	"bytes"
	"cmp"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// versioned is a keyspace at a protocol version.
type versioned struct {
	memRows
	protocol int
	limits   machine.Limits
}

func (v *versioned) Protocol() int { return v.protocol }

// Scan makes no copies, which would dominate tests with long keys.
func (v *versioned) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	for _, row := range v.between(lo, hi) {
		if !yield(row.key, row.value) {
			return
		}
	}
}

func (v *versioned) First(prefix []byte, rest int) (key, value []byte, ok bool) {
	return machine.FirstOf(v, prefix, rest)
}

func (v *versioned) do(t *testing.T, op kv.Op) kv.Result {
	t.Helper()
	r, err := kv.DecodeResult(kv.Machine{}.Execute(v, machine.Call{Op: op.Encode(), Time: 1, Protocol: v.protocol, Limits: v.limits}))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// step runs one slot of background work, and reports whether there was any.
func (v *versioned) step() bool {
	due := kv.Machine{}.Due(v) == 1
	kv.Machine{}.Expire(v, 1)
	return due
}

// events reads the changes of some keys, in key order within a revision.
func (v *versioned) events(t *testing.T, keys kv.Interval, from, to int64) (all []kv.Event) {
	for op := (kv.Changes{From: kv.Position{Revision: from}, To: to, PrevKV: true}); op.From.Revision <= to; {
		var ask kv.Op = op
		if v.protocol >= 2 {
			ask = kv.KeyChanges{Changes: op, Keys: keys}
		}
		reply := v.do(t, ask).Reply.(kv.ChangesReply)
		if reply.Next == op.From && !v.step() {
			t.Fatalf("the changes end at %v", op.From)
		}
		all, op.From = append(all, reply.Events...), reply.Next
	}
	if v.protocol < 2 {
		all = slices.DeleteFunc(all, func(e kv.Event) bool { return !keys.Contains(e.KV.Key) })
	}
	slices.SortStableFunc(all, func(a, b kv.Event) int {
		return cmp.Or(cmp.Compare(a.KV.Mod, b.KV.Mod), bytes.Compare(a.KV.Key, b.KV.Key))
	})
	return append([]kv.Event{}, all...)
}

// longKeys draws operations over keys so long that 64 of them fill a step of a delete.
type longKeys struct{ *rand.Rand }

const longKeyCount = 160

func (longKeys) key(i int) []byte { return bytes.Repeat([]byte{byte(1 + i)}, 8000) }

func (g longKeys) interval() kv.Interval {
	lo := 1 + g.IntN(longKeyCount/2)
	return kv.Interval{Key: []byte{byte(lo)}, End: []byte{byte(lo + g.IntN(longKeyCount))}}
}

func (g longKeys) ops(revision int64) []kv.Op {
	lease := 1 + g.Int64N(2)
	put := kv.Put{Key: g.key(g.IntN(longKeyCount)), Value: []byte{byte(revision)}, Lease: g.Int64N(3), PrevKV: true}
	switch g.IntN(9) {
	case 0, 1:
		var fill kv.Txn
		for _, i := range g.Perm(longKeyCount)[:100] {
			fill.Then = append(fill.Then, kv.Put{Key: g.key(i), Lease: put.Lease})
		}
		return []kv.Op{fill}
	case 2:
		return []kv.Op{kv.DeleteRange{Interval: g.interval(), PrevKV: true}}
	case 3:
		rest := kv.Interval{Key: g.interval().Key, End: []byte{0}}
		return []kv.Op{kv.Txn{Then: []kv.Op{kv.DeleteRange{Interval: rest}, put, kv.Range{Interval: g.interval()}}}}
	case 4:
		return []kv.Op{kv.Txn{Then: []kv.Op{kv.DeleteRange{Interval: g.interval()}, kv.DeleteRange{Interval: g.interval()}}}}
	case 5, 6:
		return []kv.Op{kv.Revoke{ID: lease}, kv.Grant{ID: lease, TTL: 60}, put}
	case 7:
		return []kv.Op{kv.Replay{Revision: revision + 1, Events: []kv.Event{{KV: kv.KV{Key: put.Key, Create: 1, Mod: revision + 1, Version: 2}}}}}
	}
	return []kv.Op{put, kv.TimeToLive{ID: lease, Keys: true}, kv.Range{Interval: g.interval(), Revision: revision - g.Int64N(4)}}
}

// Protocol version 1 deletes in one step, so it defines what every observer must see.
func TestPendingDeletesLookImmediate(t *testing.T) {
	testenv.FullTier(t)
	for seed := range uint64(6) {
		g := longKeys{rand.New(rand.NewPCG(seed, 1))}
		direct, stepped := &versioned{protocol: 1}, &versioned{protocol: 2 + int(seed/4)}
		revision, floor, steps := int64(1), int64(1), 0
		both := func(ops ...kv.Op) {
			for _, op := range ops {
				want, got := direct.do(t, op), stepped.do(t, op)
				if revision = want.Revision; !reflect.DeepEqual(got, want) {
					t.Fatalf("seed %d, revision %d: %T is answered differently: %v at %d", seed, revision, op, got.Code, got.Revision)
				}
			}
		}
		both(kv.Grant{ID: 1, TTL: 60}, kv.Grant{ID: 2, TTL: 60})
		for range 80 {
			both(append(g.ops(revision), kv.Range{Interval: everything, CountOnly: true})...)
			switch keys, n := g.interval(), g.IntN(12); {
			case n == 0:
				if !reflect.DeepEqual(stepped.events(t, keys, floor, revision), direct.events(t, keys, floor, revision)) {
					t.Fatalf("seed %d: the events up to revision %d differ", seed, revision)
				}
			case n == 1:
				floor = revision
				both(kv.Compact{Revision: floor})
			case n < 5 && stepped.step():
				steps++
			}
		}
		both(kv.DeleteRange{Interval: everything}, kv.Put{Key: []byte("last")})
		both(kv.Compact{Revision: revision})
		for stepped.step() {
		}
		// Of versions, changes, leases with keys, leased keys and pending deletes, only the last put remains.
		rows := 0
		for _, prefix := range [][]byte{{2}, {3}, {5, 1}, {6}, {12}} {
			rows += len(stepped.between(prefix, kv.Prefix(prefix).End))
		}
		if steps == 0 || rows != 2 {
			t.Errorf("seed %d: %d steps, and %d rows remain", seed, steps, rows)
		}
	}
}

func TestLargeDeletesTakeBoundedSteps(t *testing.T) {
	const count, most = 2100, 400 // more than version 1 allows of such keys; rows written
	for _, op := range []kv.Op{kv.DeleteRange{Interval: everything}, kv.Revoke{ID: 1}} {
		v := &versioned{protocol: 2}
		v.do(t, kv.Grant{ID: 1, TTL: 60})
		for i := range count {
			v.do(t, kv.Put{Key: append(numbered(i), longKeys{}.key(0)...), Lease: 1})
		}
		v.writes = 0
		if r := v.do(t, op); r.Code != kv.CodeOK || r.Revision != count+2 {
			t.Fatalf("%T: %v at revision %d", op, r.Code, r.Revision)
		}
		for more := true; more; more = v.step() {
			if v.writes > most {
				t.Fatalf("%T: a step wrote %d rows", op, v.writes)
			}
			v.writes = 0
		}
		if events := v.events(t, everything, count+2, count+2); len(events) != count {
			t.Errorf("%T: %d events", op, len(events))
		}
	}
}

// Clients of the first release stop asking for previous values part-way through a large revision.
func TestPreviousValuesLastThroughARevision(t *testing.T) {
	for protocol, want := range map[int]int{1: 1, 2: 3} {
		v := &versioned{protocol: protocol}
		for i := range 3 {
			v.do(t, kv.Put{Key: numbered(i), Value: make([]byte, kv.MaxPayload/2)})
		}
		revision, previous := v.do(t, kv.DeleteRange{Interval: everything}).Revision, 0
		for op := (kv.Changes{From: kv.Position{Revision: revision}, To: revision, PrevKV: true}); op.From.Revision == revision; {
			reply := v.do(t, op).Reply.(kv.ChangesReply)
			previous += len(slices.DeleteFunc(reply.Events, func(e kv.Event) bool { return e.Prev == nil }))
			op.From, op.PrevKV = reply.Next, false
		}
		if previous != want {
			t.Errorf("protocol %d: %d previous values, want %d", protocol, previous, want)
		}
	}
}

func TestDeleteThatJustFillsAStepLeavesNothingPending(t *testing.T) {
	const step = 2048
	for keys, want := range map[int]bool{step: false, step + 1: true} {
		v := &versioned{protocol: 2}
		for i := range keys {
			v.do(t, kv.Put{Key: numbered(i)})
		}
		v.do(t, kv.DeleteRange{Interval: everything})
		if pending := v.step(); pending != want {
			t.Errorf("a delete of %d keys leaves work for later: %t", keys, pending)
		}
	}
}
