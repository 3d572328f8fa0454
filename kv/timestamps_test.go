package kv_test

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/readindex"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

const stampTag = 15

func newTimedRows() timedRows {
	return (&timedGroup{version: protocol.Newest, since: 1, call: trialStart, present: trialStart, lease: trialStart}).newRows()
}

// later sets all clocks forward.
func (r timedRows) later(millis int64) {
	r.g.call, r.g.present, r.g.lease = r.g.call+millis, r.g.present+millis, r.g.lease+millis
}

// everySecond runs an operation once a second.
func (r timedRows) everySecond(t testing.TB, seconds int, op func() kv.Op) {
	for range seconds {
		if r.later(1000); r.do(t, op()).Code != kv.CodeOK {
			t.Fatal("an operation failed")
		}
	}
}

func putKey() kv.Op { return kv.Put{Key: []byte("k")} }

func (r timedRows) size() (stamps, bytes int) {
	r.each(func(key, value []byte) {
		if bytes += len(key) + len(value); key[0] == stampTag {
			stamps++
		}
	})
	return stamps, bytes
}

// countedRows counts what a replica charges for.
type countedRows struct {
	timedRows
	seeks, steps, writes int
}

func (r *countedRows) counting(yield func(key, value []byte) bool) func(key, value []byte) bool {
	r.seeks++
	return func(key, value []byte) bool {
		r.steps++
		return yield(key, value)
	}
}

func (r *countedRows) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	r.timedRows.Scan(lo, hi, r.counting(yield))
}

func (r *countedRows) ScanBack(lo, hi []byte, yield func(key, value []byte) bool) {
	r.timedRows.ScanBack(lo, hi, r.counting(yield))
}

func (r *countedRows) Delete(key []byte) {
	r.writes++
	r.timedRows.Delete(key)
}

func TestOnlyTheFirstChangeOfASecondRecordsATimestamp(t *testing.T) {
	for version, want := range map[int]int{protocol.V7: 0, protocol.V8: 3} {
		r := newTimedRows()
		for r.g.version = version; r.g.call < trialStart+3000; r.later(100) {
			r.do(t, putKey())
		}
		r.everySecond(t, 3, func() kv.Op { return kv.DeleteRange{Interval: kv.Key([]byte("missing"))} })
		if stamps, _ := r.size(); stamps != want {
			t.Errorf("protocol %d has recorded %d timestamps, want %d", version, stamps, want)
		}
	}
}

// Replicas accept these operations at the quota.
func TestTimestampsDoNotOutgrowAQuota(t *testing.T) {
	for name, skew := range map[string]int64{"right clocks": 0, "standing time": 5000} {
		r := newTimedRows()
		skip := func() kv.Op {
			r.g.call, r.g.present = r.g.call+2*skew, r.g.call+skew
			return kv.Skip{Revision: r.revision() + 1}
		}
		r.everySecond(t, 1, putKey)
		r.everySecond(t, 2, skip)
		_, before := r.size()
		r.everySecond(t, 500, skip)
		if _, after := r.size(); after > before || (kv.Machine{}).Grows(skip().Encode()) {
			t.Errorf("%s: skipping revisions has grown the keyspace from %d to %d bytes", name, before, after)
		}
	}
}

func TestManyAmbiguousSpansAreJoined(t *testing.T) {
	r := newTimedRows()
	var ends []int64
	for range 100 {
		r.later(20_000)
		r.g.present -= 5000
		r.do(t, putKey())
		r.g.present, ends = r.g.call, append(ends, r.g.call/1000)
	}
	for i, end := range ends {
		works := r.historyOf(t, kv.GetHistory{At: end + 1}).Next == end+1
		if r.historyOf(t, kv.GetHistory{At: end}).Next == end || works != (i >= len(ends)-16) {
			t.Errorf("span %d is forgotten, or the second after it works: %v", i, works)
		}
	}
}

func TestLongHistoryIsResolvedAndCompactedInBoundedSteps(t *testing.T) {
	const seconds = 20_000
	r := newTimedRows()
	r.everySecond(t, seconds/2, putKey)
	r.do(t, kv.Skip{Revision: 1 << 61})
	r.everySecond(t, seconds/2, putKey)
	dense, sparse := make([]int64, 1024), make([]int64, 1024)
	for i := range dense {
		dense[i], sparse[i] = int64(2+i), int64(2+9*i)
	}
	for _, c := range []struct {
		op           kv.GetHistory
		seeks, steps int
	}{
		{kv.GetHistory{At: trialStart/1000 + 7}, 65, 65},
		{kv.GetHistory{At: trialStart/1000 + seconds - 7}, 65, 65},
		{kv.GetHistory{At: math.MaxInt64}, 1, 1},
		{kv.GetHistory{Revisions: dense}, 2, 1025},
		{kv.GetHistory{Revisions: sparse}, 2, 9 * 1024},
		{kv.GetHistory{Revisions: []int64{2, seconds / 2, r.revision()}}, 5, 60},
	} {
		counted := &countedRows{timedRows: r}
		if (kv.Machine{}).Read(counted, r.g.callOf(c.op)); counted.seeks > c.seeks || counted.steps > c.steps {
			t.Errorf("%.60v takes %d seeks and %d steps", fmt.Sprint(c.op), counted.seeks, counted.steps)
		}
	}
	ask := kv.GetHistory{At: r.g.call/1000 - 3, Revisions: []int64{2, r.revision() - 5}}
	r.do(t, kv.Compact{Revision: r.revision() - 5})
	first := r.historyOf(t, ask)
	if now := r.g.call / 1000; first.Oldest != now-4 || first.Revision != r.revision()-4 || !slices.Equal(first.Seconds, []int64{0, now - 5}) {
		t.Errorf("at %d, a compaction leaves %+v", now, first)
	}
	for (kv.Machine{}).Due(r) != 0 {
		counted := &countedRows{timedRows: r}
		if (kv.Machine{}).Expire(counted, r.g.lease); counted.writes > 1024 {
			t.Fatalf("one step deletes %d rows", counted.writes)
		}
		if got := r.historyOf(t, ask); fmt.Sprint(got) != fmt.Sprint(first) {
			t.Fatalf("the sweep has changed the answer from %+v to %+v", first, got)
		}
	}
	if stamps, _ := r.size(); stamps != 6 {
		t.Errorf("%d timestamps remain for 6 revisions", stamps)
	}
}

// The new cluster's clock may be behind that of the backup.
func TestRestoreFromALaterClock(t *testing.T) {
	saved := newTimedRows()
	saved.later(100_000)
	saved.everySecond(t, 5, putKey)
	for _, unused := range []bool{false, true} {
		r := newTimedRows()
		if !unused {
			old := newTimedRows()
			old.do(t, putKey())
			r.Set(kv.Machine{}.Tombstone(old))
		}
		saved.each(func(key, value []byte) { kv.Machine{}.RestoreRow(r, key, value) })
		kv.Machine{}.FinishRestore(r, r.g.callOf(nil))
		restored := r.revision()
		r.everySecond(t, 5, putKey)
		at := r.g.call/1000 - 2
		if got := r.historyOf(t, kv.GetHistory{At: at}); unused && got.Next != saved.g.call/1000+1 || !unused && (got.Next != at || got.Revision != restored+2) {
			t.Errorf("unused: %v; second %d gives %+v", unused, at, got)
		}
	}
}

func TestRecoveryAddsNoRowToADeletedKeyspace(t *testing.T) {
	old, r := newTimedRows(), newTimedRows()
	old.do(t, putKey())
	r.Set(kv.Machine{}.Tombstone(old))
	_, before := r.size()
	kv.Machine{}.Bump(r, machine.Bump{By: 100, Compact: true})
	if _, after := r.size(); after != before || r.revision() != old.revision()+102 {
		t.Errorf("it has %d bytes, and had %d; its revision is %d", after, before, r.revision())
	}
}

// scopedRows are those of an indexed read.
type scopedRows struct {
	timedRows
	scope readindex.Scope
}

func (r *scopedRows) ReadScope() *readindex.Scope { return &r.scope }

func TestUnchangedSince(t *testing.T) {
	r := newTimedRows()
	long := func(i int) []byte { return fmt.Append(bytes.Repeat([]byte("b"), 4000), i) }
	unchanged := func(rows machine.Rows, key []byte, revision int64) bool {
		raw, _, _ := kv.Machine{}.Read(rows, r.g.callOf(kv.Txn{Compares: []kv.Compare{kv.UnchangedSince(key, revision)}}))
		result, _ := kv.DecodeResult(raw)
		return result.Reply.(kv.TxnReply).Succeeded
	}
	for i := range 200 {
		r.do(t, kv.Put{Key: long(i)})
	}
	before := r.revision()
	for r.do(t, kv.DeleteRange{Interval: kv.Prefix([]byte("b"))}).Code != kv.CodeOK {
		kv.Machine{}.Expire(r, r.g.lease)
	}
	if (kv.Machine{}).Due(r) != 1 {
		t.Fatal("the delete is not pending")
	}
	if unchanged(r, long(99), before) || !unchanged(r, long(99), before+1) || unchanged(r, long(99), before+2) {
		t.Error("a pending delete, or a future revision, is misjudged")
	}
	r.do(t, putKey())
	if past := (&scopedRows{r, readindex.Scope{Revision: before}}); !unchanged(past, long(99), before) || !unchanged(past, []byte("k"), before) {
		t.Error("an indexed read sees later changes")
	}
	for _, c := range []kv.Compare{{Interval: everything, Target: kv.TargetUnchanged}, {Interval: kv.Key([]byte("k")), Target: kv.TargetUnchanged, Relation: kv.Less}} {
		if code := r.do(t, kv.Txn{Compares: []kv.Compare{c}}).Code; code != kv.CodeMalformed {
			t.Errorf("%+v gives %v", c, code)
		}
	}
}

func FuzzHistoryEncodings(f *testing.F) {
	f.Add(kv.GetHistory{At: trialStart/1000 + 3, Revisions: []int64{-1, 2, 2, 7, math.MaxInt64}}.Encode())
	f.Add(kv.GetHistory{At: trialStart/1000 + 3, Final: true}.Encode())
	f.Add(kv.Range{Interval: everything, Revision: 3, Before: trialStart/1000 + 5}.Encode())
	f.Add(kv.Result{Reply: kv.HistoryReply{Final: &kv.Finality{EarlyMillis: 1, Whole: true}}}.Encode())
	f.Add(kv.Txn{Compares: []kv.Compare{kv.UnchangedSince([]byte("k"), 3)}}.Encode())
	f.Add(kv.Result{Reply: kv.HistoryReply{Compacted: 1, Generation: 2, Splits: []int64{3, 4}, Seconds: []int64{5}, Oldest: 6, Next: 7, Revision: 8}}.Encode())
	r := newTimedRows()
	r.everySecond(f, 40, putKey)
	r.do(f, kv.Compact{Revision: 3})
	f.Fuzz(func(t *testing.T, seed []byte) {
		allocs.Decoder(t, allocs.Default, seed, func(b []byte) {
			_, _ = kv.DecodeOp(b)
			_, _ = kv.DecodeResult(b)
		})
		mutation.Around(t, seed, func(raw []byte) {
			checkOp(t, raw)
			checkResult(t, raw)
			if answer, _, ok := (kv.Machine{}).Read(r, machine.Call{Protocol: protocol.Newest, Op: raw}); ok {
				if _, err := kv.DecodeResult(answer); err != nil {
					t.Errorf("the answer to %x does not decode", raw)
				}
			}
		})
	})
}
