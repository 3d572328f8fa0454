package etcdmigrate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// busyStore is written to, and maybe compacted, before each read. Its pages have 8 keys.
type busyStore struct {
	random    *rand.Rand
	prefix    string             // of its keys
	states    []map[string]kv.KV // by revision
	events    []kv.Event         // likewise
	compacted int64
	odds      int // one in so many reads follows a compaction
}

func (s *busyStore) revision() int64 { return int64(len(s.states) - 1) }

func (s *busyStore) write() {
	state, key := maps.Clone(s.states[s.revision()]), fmt.Sprint(s.prefix, s.random.IntN(60))
	e := kv.Event{Deleted: s.random.IntN(3) == 0, KV: kv.KV{Key: []byte(key), Value: fmt.Append(nil, s.random.Int()), Mod: s.revision() + 1}}
	if state[key] = e.KV; e.Deleted {
		delete(state, key)
	}
	s.states, s.events = append(s.states, state), append(s.events, e)
}

func (s *busyStore) disturb() {
	for range s.random.IntN(4) {
		s.write()
	}
	if s.random.IntN(s.odds) == 0 {
		s.compacted = s.revision()
	}
}

func (s *busyStore) at(revision int64) (pairs []kv.KV) {
	for _, key := range slices.Sorted(maps.Keys(s.states[revision])) {
		pairs = append(pairs, s.states[revision][key])
	}
	return pairs
}

func (s *busyStore) Pages(_ context.Context, op kv.Range, yield func(kv.RangeReply, int64) error) error {
	s.disturb()
	for revision := cmp.Or(op.Revision, s.revision()); revision >= s.compacted; s.disturb() {
		var page kv.RangeReply
		for _, p := range s.at(revision) {
			if !op.Contains(p.Key) {
				continue
			} else if len(page.KVs) == 8 {
				page.Rest = p.Key
				break
			}
			if page.Count++; p.Mod >= op.MinMod {
				page.KVs = append(page.KVs, p)
			}
		}
		if err := yield(page, revision); err != nil || page.Rest == nil {
			return err
		}
		op.Key = page.Rest
	}
	return kv.CodeCompacted
}

func (s *busyStore) RevisionsOf(_ context.Context, from, to int64, _ client.Selection) (list []client.Revision, next int64, err error) {
	if s.disturb(); from < s.compacted {
		return nil, from, kv.CodeCompacted
	}
	for next = from; next <= min(to, from+3); next++ {
		list = append(list, client.Revision{Number: next, Events: s.events[next : next+1]})
	}
	return list, next, nil
}

func TestMirrorIsAtOneRevision(t *testing.T) {
	db, err := Scratch{}.open()
	check(t, err)
	defer func() { check(t, db.Close()) }()
	for seed := range uint64(300) {
		s := &busyStore{random: rand.New(rand.NewPCG(seed, 0)), states: []map[string]kv.KV{{}}, events: make([]kv.Event, 1), odds: 3 + int(seed%4)}
		for range 100 {
			s.write()
		}
		m := mirror{source: s, keys: allKeys, db: db, bucket: []byte("0")}
		revision, err := m.fill(t.Context())
		check(t, err)
		var got []kv.KV
		check(t, db.Update(func(tx *bbolt.Tx) error {
			check(t, mergeBuckets(tx, func(pairs []kv.KV) error { got = append(got, pairs...); return nil }))
			return tx.DeleteBucket(m.bucket)
		}))
		if want := s.at(revision); !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d, revision %d:\n%v\nwant\n%v", seed, revision, got, want)
		}
	}
}
