package etcdmigrate

import (
	"context"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// fixedShard has keys that never change. It fails after yielding them if it splits, and loses its history if it is restored.
type fixedShard struct {
	keys     []string
	revision int64
	splits   bool
	restored bool
}

func (s *fixedShard) Pages(_ context.Context, op kv.Range, yield func(kv.RangeReply, int64) error) error {
	page := kv.RangeReply{Count: int64(len(s.keys))}
	for _, key := range s.keys {
		if op.MinMod <= 2 {
			page.KVs = append(page.KVs, kv.KV{Key: []byte(key), Mod: 2})
		}
	}
	if err := yield(page, s.revision); err != nil || !s.splits {
		return err
	}
	return kv.CodeSplit
}

func (s *fixedShard) RevisionsOf(context.Context, int64, int64, client.Selection) ([]client.Revision, int64, error) {
	return nil, 0, kv.CodeCompacted
}

func (*fixedShard) lateChanges(context.Context, kv.Interval, client.Moment, func([]kv.Event) error) error {
	return nil
}

func (s *fixedShard) generation(context.Context) (int64, error) {
	if s.restored {
		return s.revision, nil
	}
	return 0, nil
}

// mirrorTable returns the pairs that a tableMirror copies. Each of its rounds adds only one shard.
func mirrorTable(t *testing.T, open func(string) shardReader, present func() map[string]client.Moment) (got []kv.KV, _ error) {
	err := Scratch{}.merged(t.Context(), func(page kv.RangeReply, _ int64) error {
		got = append(got, page.KVs...)
		return nil
	}, func(db *database) (int64, error) {
		m := tableMirror{db: db, keys: allKeys, open: open, copies: map[string]*shardCopy{}}
		return 0, m.fill(t.Context(), func() (map[string]client.Moment, error) { return present(), nil })
	})
	return got, err
}

func TestDumpMeetsSplitsAndARestore(t *testing.T) {
	shards := map[string]*fixedShard{"0": {keys: []string{"old"}}, "1": {keys: []string{"a", "b"}, splits: true}, "2": {keys: []string{"e"}},
		"1/0": {keys: []string{"b"}}, "1/1": {keys: []string{"a", "d"}}, "2/0": {keys: []string{"e"}}, "2/1": {}}
	leaves := [][]string{{"0", "1", "2"}, {"0", "1", "2"}, {"0", "2", "1/0", "1/1"}, {"0", "2", "1/0", "1/1"}, {"0", "2", "1/0", "1/1"}}
	last := []string{"0", "1/0", "1/1", "2/0", "2/1"}
	round := 0
	pairs, err := mirrorTable(t, func(name string) shardReader { return shards[name] }, func() map[string]client.Moment {
		names := last
		if round < len(leaves)-1 {
			names = leaves[round]
		}
		if round++; round == 3 {
			*shards["0"] = fixedShard{keys: []string{"c"}, revision: 100, restored: true}
		}
		moments := map[string]client.Moment{}
		for _, name := range names {
			moments[name] = client.Moment{Revision: max(shards[name].revision, 2)}
		}
		return moments
	})
	var got []string
	for _, p := range pairs {
		got = append(got, string(p.Key))
	}
	if want := []string{"a", "b", "c", "d", "e"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("the dump is %v (%v)", got, err)
	}
}

// busyShard is a busyStore whose keys have a prefix.
type busyShard struct{ *busyStore }

func (busyShard) lateChanges(context.Context, kv.Interval, client.Moment, func([]kv.Event) error) error {
	return nil
}

func (busyShard) generation(context.Context) (int64, error) { return 0, nil }

func newBusyShard(seed uint64, name string, odds int) busyShard {
	s := &busyStore{random: rand.New(rand.NewPCG(seed, uint64(name[0]))), prefix: name, states: []map[string]kv.KV{{}}, events: make([]kv.Event, 1), odds: odds}
	for range 100 {
		s.write()
	}
	return busyShard{s}
}

func TestDumpOutlastsTheHistory(t *testing.T) {
	for seed := range uint64(40) {
		shards, moments := map[string]busyShard{}, map[string]client.Moment{}
		for _, name := range []string{"a", "b", "c"} {
			shards[name] = newBusyShard(seed, name, 20)
		}
		got, err := mirrorTable(t, func(name string) shardReader { return shards[name] }, func() map[string]client.Moment {
			for name, s := range shards {
				s.write()
				s.disturb()
				moments[name] = client.Moment{Revision: s.revision()}
			}
			return moments
		})
		var want []kv.KV
		for _, name := range slices.Sorted(maps.Keys(shards)) {
			want = append(want, shards[name].at(moments[name].Revision)...)
		}
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d, %v:\n%v\nwant\n%v", seed, err, got, want)
		}
	}
}

func TestDumpGivesUpIfNoMomentLasts(t *testing.T) {
	s := newBusyShard(1, "a", 1<<30)
	_, err := mirrorTable(t, func(string) shardReader { return s }, func() map[string]client.Moment {
		s.write()
		moment := client.Moment{Revision: s.revision()}
		s.write()
		s.compacted = s.revision()
		return map[string]client.Moment{"a": moment}
	})
	if err != errCompactedTooFast {
		t.Error(err)
	}
}
