package kv_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

const startSecond = trialStart / 1000

// decide applies the writes of a part with the second of its decision.
func (r timedRows) decide(second int64, writes ...kv.Op) {
	call := r.g.callOf(nil)
	if len(writes) > 0 {
		call.Op = kv.Txn{Then: writes}.Encode()
	}
	kv.Machine{}.CommitPart(r, call, second)
}

// lastSeconds returns the time of the newest version, and that of its timestamp.
func (r timedRows) lastSeconds(t *testing.T) [2]int64 {
	t.Helper()
	revision := r.revision()
	changes := r.do(t, kv.Changes{From: kv.Position{Revision: revision}, To: revision, Writers: true}).Reply.(kv.ChangesReply)
	return [2]int64{changes.Events[0].Writer.Second - startSecond, r.historyOf(t, kv.GetHistory{Revisions: []int64{revision}}).Seconds[0] - startSecond}
}

func (r timedRows) final(t *testing.T, second int64) kv.HistoryReply {
	t.Helper()
	return r.do(t, kv.GetHistory{At: second, Final: true}).Reply.(kv.HistoryReply)
}

// [I23]
func TestDecisionRaisesTheTimeOfAKeyspace(t *testing.T) {
	r := newTimedRows()
	for i, step := range []struct {
		do   func()
		want [2]int64
	}{
		{func() { r.decide(startSecond+2, putKey()) }, [2]int64{2, 2}},
		{func() { r.do(t, putKey()) }, [2]int64{2, 2}},
		{func() { r.decide(startSecond + 4); r.do(t, putKey()) }, [2]int64{4, 4}}, // the part has only read
		{func() { r.decide(startSecond+1, putKey()) }, [2]int64{1, 4}},
		{func() { r.later(5000); r.do(t, putKey()) }, [2]int64{5, 5}},
		{func() { r.decide(0, putKey()) }, [2]int64{5, 5}},
	} {
		step.do()
		if got := r.lastSeconds(t); got != step.want {
			t.Errorf("after step %d, the version and the timestamp have the seconds %v, want %v", i, got, step.want)
		}
	}
	if got := r.historyOf(t, kv.GetHistory{At: startSecond + 3}); got.Next != startSecond+3 {
		t.Errorf("a lead within the window makes a time ambiguous: %+v", got)
	}
}

func TestFinalAnswerNeedsAgreedTime(t *testing.T) {
	r := newTimedRows()
	r.do(t, putKey())
	r.later(700)
	if got := r.final(t, startSecond+1); got.Final.EarlyMillis != 300 || got.Revision != 0 {
		t.Errorf("before the second, the answer is %+v, %+v", got, got.Final)
	}
	r.later(300)
	first := r.final(t, startSecond+1)
	r.do(t, putKey())
	if again := r.final(t, startSecond+1); *first.Final != (kv.Finality{Whole: true}) || first.Revision != 2 || !reflect.DeepEqual(first, again) {
		t.Errorf("the answer is %+v, %+v, and after a write %+v", first, first.Final, again)
	}
}

func TestTimesBeforeTheUpgradeAreNotWhole(t *testing.T) {
	r := newTimedRows()
	r.g.version = protocol.V8
	r.everySecond(t, 3, putKey)
	last := r.lastStamp(t)
	r.g.version = protocol.Newest
	whole := func() bool { return !r.final(t, last).Final.Whole && r.final(t, last+1).Final.Whole }
	if r.later(3000); !whole() {
		t.Error("in an idle keyspace, the times are not whole from its last change on")
	}
	if r.do(t, putKey()); !whole() {
		t.Error("a write has changed which times are whole")
	}
	r.decide(0, putKey())
	last = r.lastStamp(t)
	if r.later(1000); !whole() {
		t.Error("the second of an undated part is whole")
	}
}

func (r timedRows) lastStamp(t *testing.T) int64 {
	return r.historyOf(t, kv.GetHistory{Revisions: []int64{r.revision()}}).Seconds[0]
}

// [I23]
func TestRangeBeforeHasLateParts(t *testing.T) {
	r := newTimedRows()
	put := func(key, value string) kv.Op { return kv.Put{Key: []byte(key), Value: []byte(value)} }
	for _, key := range []string{"changed", "deleted", "hot", "plain"} {
		r.do(t, put(key, "old"))
	}
	r.later(1000)
	r.do(t, put("plain", "new"))
	r.decide(startSecond, put("changed", "late"), put("created", "late"), put("hot", "late"), kv.DeleteRange{Interval: kv.Key([]byte("deleted"))})
	r.decide(startSecond+1, put("in time", "new"))
	r.do(t, put("deleted", "new"))
	r.do(t, kv.DeleteRange{Interval: kv.Key([]byte("created"))})
	for range 40 { // so that scans seek
		r.do(t, put("hot", "new"))
	}
	at := kv.Range{Interval: everything, Revision: r.final(t, startSecond+1).Revision, Before: startSecond + 1}
	read := func(op kv.Range) (pairs []string) {
		for _, pair := range r.do(t, op).Reply.(kv.RangeReply).KVs {
			pairs = append(pairs, fmt.Sprintf("%s=%s", pair.Key, pair.Value))
		}
		return pairs
	}
	backward, sorted := at, at
	backward.Descending, backward.NoCount, sorted.SortBy = true, true, kv.TargetValue
	reversed := read(backward)
	slices.Reverse(reversed)
	var singly []string
	for _, key := range []string{"changed", "created", "deleted", "hot", "in time", "plain"} {
		singly = append(singly, read(kv.Range{Interval: kv.Key([]byte(key)), Revision: at.Revision, Before: at.Before})...)
	}
	want := []string{"changed=late", "created=late", "hot=late", "plain=old"}
	for i, got := range [][]string{read(at), reversed, read(sorted), singly} {
		if !slices.Equal(got, want) {
			t.Errorf("read %d has %v, want %v", i, got, want)
		}
	}
}

func TestReadsAtATimeAreChecked(t *testing.T) {
	r := newTimedRows()
	valid := []kv.Op{kv.Range{Interval: everything, Revision: 1, Before: 1}, kv.GetHistory{At: 1, Final: true}}
	invalid := []kv.Op{kv.Range{Interval: everything, Before: 1}, kv.Range{Interval: everything, Revision: 1, Before: -1}, kv.GetHistory{Final: true}}
	for _, version := range []int{protocol.V8, protocol.Newest} {
		r.g.version = version
		for i, op := range slices.Concat(valid, invalid) {
			accepted := i < len(valid) && version != protocol.V8
			if code := r.do(t, op).Code; (code == kv.CodeMalformed) == accepted {
				t.Errorf("under version %d, %+v gives %v", version, op, code)
			}
		}
	}
}

func TestRestoreForgetsTheDecisionsOfALaterClock(t *testing.T) {
	saved, r := newTimedRows(), newTimedRows()
	saved.do(t, putKey())
	saved.later(100_000)
	saved.decide(startSecond + 101) // the part has only read, so no timestamp has its second
	saved.each(func(key, value []byte) { kv.Machine{}.RestoreRow(r, key, value) })
	r.later(1000)
	kv.Machine{}.FinishRestore(r, r.g.callOf(nil))
	r.everySecond(t, 1, putKey)
	if got := r.lastSeconds(t); got != [2]int64{2, 2} {
		t.Errorf("after the restore, a put and its timestamp have the seconds %v", got)
	}
}
