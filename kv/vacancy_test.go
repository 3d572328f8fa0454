package kv_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

const tagVacancy = 61

func (v *versioned) vacancyRows() int {
	return len(v.between([]byte{tagVacancy}, []byte{tagVacancy + 1}))
}

// ScanBack makes no copies, like Scan.
func (v *versioned) ScanBack(lo, hi []byte, yield func(key, value []byte) bool) {
	for _, row := range slices.Backward(v.between(lo, hi)) {
		if !yield(row.key, row.value) {
			return
		}
	}
}

// jobKey returns ascending keys, of which every second extends the one before by a zero byte.
func jobKey(i int) []byte { return append(fmt.Appendf(nil, "%05d", i/2), make([]byte, i%2)...) }

func jobs(from, to int) kv.Interval { return kv.Interval{Key: jobKey(from), End: jobKey(to)} }

func putJobs(from, to int) (txn kv.Txn) {
	for i := from; i < to; i++ {
		txn.Then = append(txn.Then, kv.Put{Key: jobKey(i), Value: fmt.Append(nil, from)})
	}
	return txn
}

// queueWrite returns a write that deletes stretches of keys, or creates some within them.
func queueWrite(random *rand.Rand, revision int64) kv.Op {
	at := random.IntN(300)
	switch n := random.IntN(100); {
	case n < 15:
		return putJobs(at, at+random.IntN(100))
	case n < 40:
		return kv.DeleteRange{Interval: jobs(at, at+random.IntN(150))}
	case n < 50:
		return kv.Txn{Then: []kv.Op{kv.DeleteRange{Interval: jobs(0, at)}, kv.Put{Key: jobKey(at)},
			kv.Range{Interval: everything}, kv.Range{Interval: everything, Revision: revision}}}
	case n < 60:
		return kv.Replay{Revision: revision + 1, Events: []kv.Event{{KV: kv.KV{Key: jobKey(at), Create: 1, Mod: revision + 1, Version: 1}}}}
	case n < 61:
		return kv.Compact{Revision: revision - 20}
	}
	return kv.Put{Key: jobKey(at / 150 * 150), Value: make([]byte, random.IntN(1000))}
}

// expectSameRange reads with and without the count, alone and in a transaction. Version 3, which
// has neither vacancies nor backward scans, gives the expected result.
func expectSameRange(t *testing.T, now, old *versioned, op kv.Range) {
	t.Helper()
	want := old.do(t, op)
	if got := now.do(t, op); !reflect.DeepEqual(got, want) {
		t.Fatalf("%+v finds %+v, want %+v", op, got, want)
	}
	if reply, ok := want.Reply.(kv.RangeReply); ok {
		op.NoCount, reply.Count = true, 0
		for _, got := range []kv.Reply{now.do(t, op).Reply, now.do(t, kv.Txn{Then: []kv.Op{op}}).Reply.(kv.TxnReply).Replies[0]} {
			if !reflect.DeepEqual(got, reply) {
				t.Fatalf("%+v finds %+v, want %+v", op, got, reply)
			}
		}
	}
}

func TestCheapPagesChangeNoResult(t *testing.T) {
	random, now, old := rand.New(rand.NewPCG(1, 1)), &versioned{protocol: protocol.Newest}, &versioned{protocol: protocol.V3}
	revision, most := int64(1), 0
	for range 600 {
		op := queueWrite(random, revision)
		got, want := now.do(t, op), old.do(t, op)
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("%+v gives %+v, want %+v", op, got, want)
		}
		revision, most = got.Revision, max(most, now.vacancyRows())
		for _, at := range []int64{0, revision - random.Int64N(30)} {
			expectSameRange(t, now, old, kv.Range{Interval: jobs(random.IntN(150), 100+random.IntN(300)), Revision: at, Limit: random.Int64N(4) * random.Int64N(9),
				Descending: random.IntN(2) == 0, MinMod: random.Int64N(4) / 3 * (revision - 9), SortBy: kv.Target(random.IntN(8) / 7)})
		}
	}
	now.do(t, kv.DeleteRange{Interval: everything})
	now.do(t, kv.Compact{Revision: now.do(t, putJobs(0, 1)).Revision})
	for now.step() {
	}
	if most < 7 || now.vacancyRows() > 0 || old.vacancyRows() > 0 {
		t.Errorf("vacancies had up to %d rows, and have %d after a compaction and %d in version 3", most, now.vacancyRows(), old.vacancyRows())
	}
}

func TestCheapPagesBesideAPendingDelete(t *testing.T) {
	now, old := &versioned{protocol: protocol.Newest}, &versioned{protocol: protocol.V3}
	both := func(op kv.Op) { now.do(t, op); old.do(t, op) }
	for i := 0; i < 4500; i += 100 {
		both(putJobs(i, i+100))
	}
	both(kv.DeleteRange{Interval: jobs(2, 4498)})
	for i, more := 0, true; more; i++ {
		for _, at := range []int64{0, 46, 47} {
			expectSameRange(t, now, old, kv.Range{Interval: everything, Revision: at, Limit: 20, Descending: true})
		}
		both(putJobs(3000-500*i, 3001-500*i))
		more = now.step()
	}
}

// provenRows are those of a verified read.
type provenRows struct{ *versioned }

func (provenRows) ForReceipt() bool { return false }

func (p provenRows) Get(key []byte) ([]byte, bool) {
	if key[0] == tagVacancy {
		panic("a released client would not read this row")
	}
	return p.versioned.Get(key)
}

func TestProofsUseNoVacancies(t *testing.T) {
	v := &versioned{protocol: protocol.Newest}
	v.do(t, putJobs(0, 100))
	v.do(t, kv.DeleteRange{Interval: jobs(0, 99)})
	var rows machine.ProvenRows = provenRows{v}
	raw, _, _ := kv.Machine{}.Read(rows, machine.Call{Protocol: protocol.Newest, Op: kv.Range{Interval: everything}.Encode()})
	if r, err := kv.DecodeResult(raw); err != nil || r.Reply.(kv.RangeReply).Count != 1 || v.vacancyRows() == 0 {
		t.Errorf("beside %d rows of vacancies, the read gives %+v, %v", v.vacancyRows(), r, err)
	}
}

// A delete can make a vacancy too new for the ranges that follow it, when they can no longer be refused.
func TestVacanciesDoNotLiftTheRowLimitOfATransaction(t *testing.T) {
	v, padding := &versioned{protocol: protocol.Newest}, bytes.Repeat([]byte("."), 1000)
	for i := range 1100 {
		v.do(t, kv.Put{Key: append(jobKey(2*i), padding...)})
	}
	revision := v.do(t, kv.DeleteRange{Interval: jobs(0, 2100)}).Revision
	for v.step() {
	}
	reads := slices.Repeat([]kv.Op{kv.Range{Interval: everything, Revision: revision, CountOnly: true}}, 20)
	if code := v.do(t, kv.Txn{Then: reads}).Code; code != kv.CodeOK {
		t.Errorf("the ranges alone give %v", code)
	}
	if code := v.do(t, kv.Txn{Then: append([]kv.Op{kv.DeleteRange{Interval: everything}}, reads...)}).Code; code != kv.CodeTooManyRows {
		t.Errorf("after a delete, the ranges give %v", code)
	}
}

// The tombstones of a pending delete have its revision, but keys between them may have existed since.
func TestVacancyOfAPendingDeleteSparesLaterHistory(t *testing.T) {
	v := &versioned{protocol: protocol.Newest}
	for i := 0; i < 2500; i += 100 {
		v.do(t, putJobs(i, i+100))
	}
	v.do(t, kv.DeleteRange{Interval: everything})
	existed := v.do(t, putJobs(2200, 2201)).Revision
	v.do(t, kv.DeleteRange{Interval: jobs(2200, 2201)})
	for v.step() {
	}
	if reply := v.do(t, kv.Range{Interval: everything, Revision: existed}).Reply.(kv.RangeReply); reply.Count != 1 {
		t.Errorf("at the revision of a put, a range finds %+v", reply)
	}
}

// The rows that a range passes decide its cost and where its page ends, so all replicas must pass the same.
func TestScatteredTombstonesDoNotDelayTheSkipOfAVacancy(t *testing.T) {
	const scattered, all = 260, 700
	v := &versioned{protocol: protocol.Newest, limits: machine.Limits{TxnOps: all}}
	v.do(t, putJobs(0, all))
	for i := 0; i < scattered; i += 2 {
		v.do(t, kv.DeleteRange{Interval: kv.Key(jobKey(i))})
	}
	if v.do(t, kv.DeleteRange{Interval: jobs(scattered, all)}); v.vacancyRows() == 0 {
		t.Fatal("the delete has recorded no vacancy")
	}
	passed := func(from, to int) int {
		c := &countedScans{versioned: *v}
		kv.Machine{}.Read(c, machine.Call{Op: kv.Range{Interval: jobs(from, to)}.Encode(), Protocol: protocol.Newest})
		return c.passed
	}
	if whole, parts := passed(0, all), passed(0, scattered)+passed(scattered, all); whole > parts {
		t.Errorf("a range passes %d rows, and its two parts pass %d", whole, parts)
	}
}
