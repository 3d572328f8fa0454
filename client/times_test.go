package client_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// quietMoment returns a time that has no write within a second.
func quietMoment() time.Time {
	bubble.Advance(1500 * time.Millisecond)
	defer bubble.Advance(1500 * time.Millisecond)
	return time.Now()
}

// refusedTime requires a reason, and returns the oldest time that works.
func refusedTime(t *testing.T, err error, reason client.TimeReason) time.Time {
	t.Helper()
	e, ok := errors.AsType[*client.TimeError](err)
	if !ok || e.Reason != reason || client.Unknown(err) || !strings.Contains(err.Error(), "the oldest time that works is "+e.Oldest.UTC().Format(time.RFC3339)) {
		t.Fatalf("got %v, want reason %d and the oldest time", err, reason)
	}
	return e.Oldest
}

func TestRevisionAt(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		s := startSites(t, network, testcluster.Genesis(1), 0)
		c, ctx := testcluster.Connect(t, s.Options), t.Context()
		s.put(c, "k", "first")
		moments := []time.Time{quietMoment()}
		_, err := c.Execute(ctx, kv.Grant{ID: 7, TTL: 5})
		s.must(err)
		_, _, err = c.Put(ctx, kv.Put{Key: []byte("k"), Lease: 7})
		s.must(err)
		moments = append(moments, quietMoment())
		bubble.Advance(5 * time.Second)
		moments = append(moments, quietMoment()) // the lease has expired
		for i, at := range moments {
			if revision, err := c.RevisionAt(ctx, at); revision != int64(i+2) || err != nil {
				t.Errorf("moment %d resolves to revision %d, %v", i, revision, err)
			}
		}
		s.must(c.Compact(ctx, 3))
		_, err = c.RevisionAt(ctx, moments[0])
		oldest := refusedTime(t, err, client.TimeTooOld)
		if revision, err := c.RevisionAt(ctx, oldest); revision != 3 || err != nil {
			t.Errorf("the oldest time resolves to revision %d, %v", revision, err)
		}
		_, err = c.RevisionAt(ctx, oldest.Add(-time.Millisecond))
		refusedTime(t, err, client.TimeTooOld)
		_, err = c.RevisionAt(ctx, time.Now().Add(2*time.Second))
		refusedTime(t, err, client.TimeNotReached)

		_, err = c.Execute(ctx, kv.Drop{})
		s.must(err)
		bubble.Advance(time.Second)
		s.put(c, "k", "new")
		_, err = c.RevisionAt(ctx, moments[2])
		refusedTime(t, err, client.TimeTooOld)
	})
}

func TestCursorAtFollowsSplits(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		genesis, ctx, all := testcluster.Genesis(1), t.Context(), kv.Prefix([]byte("k"))
		genesis.Settings = map[string]string{"rebalance": "on", directory.ShardBytesName: "256KiB"}
		s := startSites(t, network, genesis, 0)
		table, err := testcluster.Connect(t, s.Options).CreateTable(ctx, "t", client.TableOptions{})
		s.must(err)
		stale, err := s.other().Table(ctx, "t")
		s.must(err)
		var moments []time.Time
		for round := range byte(3) {
			for i := range 20 {
				_, _, err := table.Put(ctx, kv.Put{Key: fmt.Append(nil, "k", i), Value: bytes.Repeat([]byte{round}, 1+int(round%2)<<14)})
				s.must(err)
			}
			moments = append(moments, quietMoment())
			testcluster.Until(t, "the shard splits", func() bool {
				shards, err := table.Shards(ctx)
				return round != 1 || err == nil && len(shards) > 1
			})
		}
		for round, at := range moments {
			for keys, want := range map[*kv.Interval]int{&all: 20, {Key: []byte("k7")}: 1} {
				cursor, err := stale.CursorAt(ctx, *keys, at)
				s.must(err)
				page, err := table.Page(ctx, kv.Range{Interval: *keys}, cursor)
				s.must(err)
				for _, pair := range page.KVs {
					if int(pair.Value[0]) == round {
						want--
					}
				}
				if want != 0 {
					t.Errorf("after round %d, %d keys of %q have another value", round, want, keys.Key)
				}
			}
		}
		checkLeaves(t, table, 41)
		s.must(table.Compact(ctx, 0))
		_, err = stale.CursorAt(ctx, all, moments[1])
		_, err = stale.CursorAt(ctx, all, refusedTime(t, err, client.TimeTooOld))
		s.must(err)
	})
}

// checkLeaves requires that the leaves under each half of a table's root know its last revision.
func checkLeaves(t *testing.T, table *client.Table, last int64) {
	leaves := func(under *shard.Place) map[shard.Place]bool {
		var mu sync.Mutex
		found := map[shard.Place]bool{}
		err := table.ControlPlane().Leaves(t.Context(), under, func() { clear(found) }, func(leaf shard.Place, c *client.Client) error {
			result, err := c.Execute(t.Context(), kv.GetHistory{})
			if err != nil {
				return err
			}
			if splits := result.Reply.(kv.HistoryReply).Splits; len(splits) != leaf.Depth || splits[0] > last || splits[0] < 22 || under != nil && !leaf.Within(*under) {
				t.Errorf("leaf %s under %v has the splits %v", leaf, under, splits)
			}
			mu.Lock()
			defer mu.Unlock()
			found[leaf] = true
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
	first, second := shard.Place{}.Child(0), shard.Place{}.Child(1)
	halves := leaves(&first)
	if maps.Copy(halves, leaves(&second)); !maps.Equal(halves, leaves(nil)) {
		t.Errorf("the halves have the leaves %v", halves)
	}
}

// keysOfTwoShards returns a key of each shard of a table that has two.
func keysOfTwoShards(table *client.Table) (keys [2]kv.Interval) {
	for i := 0; keys[0].Key == nil || keys[1].Key == nil; i++ {
		key := fmt.Append(nil, "k", i)
		keys[table.ShardOf(key)] = kv.Key(key)
	}
	return keys
}

func TestTimeOfATableMustWorkInEveryShard(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		s, ctx := startSites(t, network, testcluster.Genesis(1), 0), t.Context()
		table, err := testcluster.Connect(t, s.Options).CreateTable(ctx, "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 2}})
		s.must(err)
		for _, key := range keysOfTwoShards(table) {
			at := quietMoment()
			route, err := table.Route(key)
			s.must(err)
			_, revision, err := route.Put(ctx, kv.Put{Key: key.Key})
			s.must(err)
			s.must(route.Compact(ctx, revision))
			bubble.Advance(time.Second)
			_, err = table.CursorAt(ctx, kv.Prefix([]byte("k")), at)
			_, err = table.CursorAt(ctx, kv.Prefix([]byte("k")), refusedTime(t, err, client.TimeTooOld))
			s.must(err)
		}
	})
}

// An answer with no keys would be wrong, and a revert to it would empty the table.
func TestTimeOfAnEarlierTableIsRefused(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		s, ctx, key := startSites(t, network, testcluster.Genesis(1), 0), t.Context(), kv.Key([]byte("k"))
		c := testcluster.Connect(t, s.Options)
		for name, o := range map[string]client.TableOptions{"growing": {}, "fixed": {Fixed: true}} {
			o.Shards = 2
			table, err := c.CreateTable(ctx, name, o)
			s.must(err)
			_, _, err = table.Put(ctx, kv.Put{Key: key.Key})
			s.must(err)
			at := quietMoment()
			s.must(c.DeleteTable(ctx, name))
			table, err = c.CreateTable(ctx, name, o)
			s.must(err)
			bubble.Advance(time.Second)
			route, err := table.Route(key)
			s.must(err)
			_, err = route.RevisionAt(ctx, at)
			refusedTime(t, err, client.TimeTooOld)
			_, err = table.CursorAt(ctx, key, at)
			_, err = table.CursorAt(ctx, key, refusedTime(t, err, client.TimeTooOld))
			s.must(err)
		}
	})
}

// An answer with no keys would make a revert delete them all.
func TestTimeBeforeTheFirstWriteIsRefused(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		s, ctx := startSites(t, network, testcluster.Genesis(1), 0), t.Context()
		c, before := testcluster.Connect(t, s.Options), quietMoment()
		if revision, err := c.RevisionAt(ctx, before); !errors.As(err, new(*client.TimeError)) {
			t.Errorf("a keyspace that was never written gives revision %d, %v", revision, err)
		}
		s.put(c, "k", "first")
		bubble.Advance(time.Second)
		_, err := c.RevisionAt(ctx, before)
		oldest := refusedTime(t, err, client.TimeTooOld)
		if revision, err := c.RevisionAt(ctx, oldest); revision != 2 || err != nil {
			t.Errorf("the oldest time resolves to revision %d, %v", revision, err)
		}
		_, err = c.RevisionAt(ctx, oldest.Add(-time.Millisecond))
		refusedTime(t, err, client.TimeTooOld)
	})
}

func TestTimesOfATableBeginWithItsCreation(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		s, ctx, all := startSites(t, network, testcluster.Genesis(1), 0), t.Context(), kv.Prefix([]byte("k"))
		c := testcluster.Connect(t, s.Options)
		for name, o := range map[string]client.TableOptions{"growing": {}, "fixed": {Fixed: true}, "protected": {RootPassword: "secret"}} {
			o.Shards = 2
			s.put(c.Keyspace("default/tables/"+name+"/"), "creator", "an interrupted creation")
			before := quietMoment()
			table, err := c.CreateTable(ctx, name, o)
			s.must(err)
			moments := []time.Time{quietMoment()}
			for _, key := range keysOfTwoShards(table) {
				route, err := table.Route(key)
				s.must(err)
				s.put(route, string(key.Key), "v")
				moments = append(moments, quietMoment())
				_, err = route.RevisionAt(ctx, before)
				refusedTime(t, err, client.TimeTooOld)
			}
			_, err = table.CursorAt(ctx, all, before)
			_, err = table.CursorAt(ctx, all, refusedTime(t, err, client.TimeTooOld))
			s.must(err)
			for want, at := range moments { // some shards were first written later
				cursor, err := table.CursorAt(ctx, all, at)
				s.must(err)
				if page, err := table.Page(ctx, kv.Range{Interval: all}, cursor); err != nil || len(page.KVs) != want {
					t.Errorf("table %s has %d keys after %d puts: %v", name, len(page.KVs), want, err)
				}
			}
		}
	})
}
