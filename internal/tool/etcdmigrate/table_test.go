package etcdmigrate

import (
	"context"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// splittingShard yields its keys, and then fails if it splits.
type splittingShard struct {
	reader
	keys   []string
	splits *bool
}

func (s splittingShard) Pages(_ context.Context, _ kv.Range, yield func(kv.RangeReply, int64) error) error {
	var page kv.RangeReply
	for _, key := range s.keys {
		page.KVs = append(page.KVs, kv.KV{Key: []byte(key), Mod: 2})
	}
	if err := yield(page, 2); err != nil || s.splits == nil {
		return err
	}
	*s.splits = true
	return kv.CodeSplit
}

func TestDumpMeetsASplit(t *testing.T) {
	split := false
	shards := map[string]splittingShard{"0": {keys: []string{"c", "f"}}, "1": {keys: []string{"a", "b"}, splits: &split}, "10": {keys: []string{"e"}},
		"1/0": {keys: []string{"b"}}, "1/1": {keys: []string{"a", "d"}}}
	list := func(context.Context) (all []client.TableShard, _ error) {
		for _, place := range map[bool][]string{false: {"0", "1", "10"}, true: {"0/0", "0/1", "1/0", "1/1", "10"}}[split] {
			all = append(all, client.TableShard{Place: place, Keyspace: place})
		}
		return all, nil
	}
	var got []string
	err := Scratch{}.merged(t.Context(), func(page kv.RangeReply, _ int64) error {
		for _, p := range page.KVs {
			got = append(got, string(p.Key))
		}
		return nil
	}, func(db *database) (int64, error) {
		return mirrorShards(t.Context(), db, kv.Prefix([]byte{}), list, func(name string) reader { return shards[name] })
	})
	if want := []string{"a", "b", "c", "d", "e", "f"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("the dump is %v (%v)", got, err)
	}
}
