package revert

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/disksort"
	"github.com/tagma-db/tagma/kv"
)

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func atRevisions(from, until, now int64) bounds {
	return bounds{client.Moment{Revision: from}, client.Moment{Revision: until}, client.Moment{Revision: now}}
}

// randomHistory returns the events after b.from, and the entries that undo them.
func randomHistory(dice *rand.Rand, b bounds) (events []kv.Event, want []*entry) {
	pairs, last, inSpan := map[string]*kv.KV{}, map[string]int64{}, map[string]bool{}
	multiKey := map[string]bool{}
	var then map[string]*kv.KV
	for revision := int64(1); revision <= b.now.Revision; revision++ {
		key := fmt.Sprint("k", dice.IntN(40))
		e := kv.Event{KV: kv.KV{Key: []byte(key), Mod: revision}, Prev: pairs[key]}
		if e.Deleted = e.Prev != nil && dice.IntN(3) == 0; e.Deleted {
			delete(pairs, key)
		} else {
			e.KV.Value, e.KV.Lease = []byte("ab")[:dice.IntN(3)], dice.Int64N(2)
			pairs[key] = &e.KV
		}
		if revision <= b.from.Revision {
			then = maps.Clone(pairs)
			continue
		}
		e.Writer = &kv.Writer{MultiKey: dice.IntN(4) == 0}
		multiKey[key] = multiKey[key] || e.Writer.MultiKey
		events = append(events, e)
		last[key] = revision
		inSpan[key] = inSpan[key] || revision <= b.until.Revision
	}
	for _, key := range slices.Sorted(maps.Keys(inSpan)) {
		old, now := then[key], pairs[key]
		same := old == now || old != nil && now != nil && old.Lease == now.Lease && slices.Equal(old.Value, now.Value)
		if same || !inSpan[key] {
			continue
		}
		e := &entry{Key: []byte(key), Missing: now == nil, Changed: last[key], Planned: b.now.Revision, Later: last[key] > b.until.Revision}
		e.MultiKey = multiKey[key]
		if old != nil {
			e.Old = &oldValue{old.Value, old.Lease}
		}
		if now != nil {
			e.Lease = now.Lease
		}
		want = append(want, e)
	}
	return events, want
}

func TestEntriesUndoAHistoryWithAnyMemory(t *testing.T) {
	dir := t.TempDir()
	for seed := range uint64(60) {
		dice := rand.New(rand.NewPCG(seed, 0))
		b := atRevisions(50, 51+dice.Int64N(100), 150)
		events, want := randomHistory(dice, b)
		changed := newChangedKeys(b, dir)
		changed.limit = []int{1, 3 * disksort.KeyOverhead, 20 * disksort.KeyOverhead, keyMemory}[seed%4]
		var got []*entry
		var err error
		for i := range events {
			err = errors.Join(err, changed.add(&events[i]))
		}
		err = errors.Join(err, changed.entries(func(e *entry) error {
			got = append(got, e)
			return nil
		}))
		changed.close()
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d: the plan is\n%s\nwant\n%s(%v)", seed, encodePlan(t, header{}, got...), encodePlan(t, header{}, want...), err)
		}
	}
}

// A transaction across shards may be applied after the revision of a later second than its own.
func TestChangesAreSelectedByTheirTimes(t *testing.T) {
	b := bounds{client.Moment{Revision: 2, Before: 10}, client.Moment{Revision: 4, Before: 20}, client.Moment{Revision: 6, Before: 30}}
	history := []struct {
		key    string
		second int64
	}{{"before", 9}, {"undone", 10}, {"before", 19}, {"later", 20}, {"undone", 29}, {"before", 30}} // revisions 3 to 8
	want := []*entry{
		{Key: []byte("before"), Old: &oldValue{Value: []byte("9")}, Changed: 5, Planned: 6},
		{Key: []byte("undone"), Changed: 7, Planned: 7, Later: true},
	}
	for _, limit := range []int{1, keyMemory} {
		changed, pairs := newChangedKeys(b, t.TempDir()), map[string]*kv.KV{}
		changed.limit = limit
		var err error
		for i, x := range history {
			pair := kv.KV{Key: []byte(x.key), Value: fmt.Append(nil, x.second), Mod: int64(3 + i)}
			err = errors.Join(err, changed.add(&kv.Event{KV: pair, Prev: pairs[x.key], Writer: &kv.Writer{Second: x.second}}))
			pairs[x.key] = &pair
		}
		var got []*entry
		err = errors.Join(err, changed.entries(func(e *entry) error {
			got = append(got, e)
			return nil
		}))
		changed.close()
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("the plan is\n%s\nwant\n%s(%v)", encodePlan(t, header{}, got...), encodePlan(t, header{}, want...), err)
		}
	}
}

func TestMemoryDoesNotGrowWithTheKeys(t *testing.T) {
	const count, limit = 30_000, 256 << 10
	before, seen := liveHeap(), 0
	changed := newChangedKeys(atRevisions(1, 2, 2), t.TempDir())
	defer changed.close()
	changed.limit = limit
	for i := range count {
		if err := changed.add(&kv.Event{KV: kv.KV{Key: fmt.Append(nil, i), Mod: 2, Version: 1}}); err != nil {
			t.Fatal(err)
		}
	}
	err := changed.entries(func(*entry) error {
		if seen++; seen != count/2 {
			return nil
		}
		if grown := liveHeap() - before; grown > 4*limit {
			t.Errorf("%d keys hold %d bytes of memory", count, grown)
		}
		return nil
	})
	if err != nil || seen != count {
		t.Errorf("%d entries (%v)", seen, err)
	}
}
