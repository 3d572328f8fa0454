package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

// watched returns what a watch yields until it has to wait. It must run in a synctest bubble.
func (m *model) watched(table *Table, keys kv.Interval, o TableWatchOptions, during func()) (items []TableRevision) {
	ctx, cancel := context.WithCancel(m.t.Context())
	watch := table.Watch(ctx, keys, o)
	go func() {
		for r, err := range watch {
			if err == nil {
				items = append(items, r)
			} else if ctx.Err() == nil {
				m.t.Errorf("the watch from %q: %v", o.Cursor, err)
			}
		}
	}()
	synctest.Wait()
	during()
	synctest.Wait()
	cancel()
	synctest.Wait()
	return items
}

// changesIn describes the events by route, in order.
func changesIn(items []TableRevision) string {
	byKey := map[string][]string{}
	for _, r := range items {
		for _, e := range r.Events {
			byKey[string(e.KV.Key)] = append(byKey[string(e.KV.Key)], fmt.Sprint(e.KV.Version))
		}
	}
	return fmt.Sprint(byKey)
}

func TestTableWatchSeesEachChangeOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, protocol.Newest)
		table := m.create(byFirstPart)
		want, o := map[string][]string{}, TableWatchOptions{Progress: true}
		items := m.watched(m.reopen(), allKeys, o, func() {
			m.splitEvery(7, 3)
			for round := range 2 {
				for _, key := range m.fill(table, 8, 1) {
					want[key] = append(want[key], "1", "2", "0")
				}
				m.fill(table, 8, 1)
				_, _, err := table.Delete(t.Context(), kv.DeleteRange{Interval: allKeys})
				if m.must(err); round == 0 {
					synctest.Wait()
				}
			}
		})
		if got := changesIn(items); got != fmt.Sprint(want) || strings.Contains(items[0].Cursor, "-") || !strings.Contains(items[len(items)-1].Cursor, "-") {
			t.Fatalf("the watch saw %s, up to %s", got, items[len(items)-1].Cursor)
		}
		m.arrive = nil
		for i := 0; i < len(items); i += 3 {
			if got := changesIn(m.watched(m.reopen(), allKeys, TableWatchOptions{Cursor: items[i].Cursor}, func() {})); got != changesIn(items[i+1:]) {
				t.Errorf("from %s, the watch sees %s, not %s", items[i].Cursor, got, changesIn(items[i+1:]))
			}
		}
	})
}

func TestRouteWatchPassesPointers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, ctx := newModel(t, protocol.Newest), t.Context()
		table, keys := m.create(TableOptions{TableLayout: TableLayout{Shards: 1, RouteSeparator: "/"}}), kv.Prefix([]byte("0000/"))
		route, err := m.reopen().Route(keys)
		m.must(err)
		var beyond, followed int64
		go func() { beyond, _ = route.beyond(ctx, 1) }()
		go func() {
			for r, err := range route.Watch(ctx, keys, WatchOptions{From: 5}) {
				if err == nil {
					followed = r.Number
				}
				break
			}
		}()
		items := m.watched(m.reopen(), keys, TableWatchOptions{WatchOptions: WatchOptions{From: 5}}, func() {
			m.splitAll(2)
			if synctest.Wait(); beyond != 0 {
				t.Errorf("the split counts as revision %d", beyond)
			}
			for range 5 {
				m.fill(table, 1, 1)
			}
		})
		if got := changesIn(items); got != "map[0000/k:[4 5]]" || followed != 5 || beyond < 2 {
			t.Fatalf("the watches saw %s and revision %d, and Beyond %d", got, followed, beyond)
		}
		resume := TableWatchOptions{Cursor: items[0].Cursor}
		if got := changesIn(m.watched(m.reopen(), keys, resume, func() {})); got != "map[0000/k:[5]]" {
			t.Errorf("from %s, the watch sees %s", resume.Cursor, got)
		}
		for _, err := range table.Watch(ctx, allKeys, TableWatchOptions{Cursor: m.watched(table, keys, TableWatchOptions{Progress: true}, func() {})[0].Cursor}) {
			if !errors.Is(err, ErrTableArgument) {
				t.Fatalf("the cursor of a route, for all keys: %v", err)
			}
		}
	})
}

func TestTableUpgradeIsInterruptedAtEveryStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for writes, done := 1, false; !done && !t.Failed(); writes++ {
			m, ctx, o := newModel(t, protocol.Newest), t.Context(), byFirstPart
			o.Fixed = true
			old := m.create(o)
			keys, want := m.fill(old, 8, 1), map[string][]string{}
			items := m.watched(m.reopen(), allKeys, TableWatchOptions{}, func() {
				_, err := m.client(firstKey, writes).UpgradeTable(ctx, "t")
				done = err == nil
				m.splitAll(1)
				m.fill(old, 8, 1)
				now, err := m.client(otherKey, unlimited).UpgradeTable(ctx, "t")
				if m.must(err); !now.Grows() || now.ID() != old.ID() {
					t.Errorf("after %d writes, the table is %+v", writes, now.layout)
				}
				m.splitAll(1)
				m.fill(now, 8, 1)
			})
			for _, key := range keys {
				want[key] = []string{"2", "3"}
			}
			if m.expectScan(old, kv.Range{Interval: allKeys}, keys, len(keys), func() {}); changesIn(items) != fmt.Sprint(want) {
				t.Errorf("after %d writes, an earlier watch sees %s", writes, changesIn(items))
			}
		}
	})
}

// The restored root would use the revisions up to the watch's again, for changes that it would skip.
func TestRouteWatchEndsIfItsShardIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, protocol.Newest)
		table := m.create(byFirstPart)
		backup := m.backup()
		m.splitAll(1)
		route, err := table.Route(kv.Key([]byte(m.fill(table, 1, 1)[0])))
		m.must(err)
		m.keyspaces = backup
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := route.Follow(ctx, 3, false, func([]Revision, int64) error { return nil }); !errors.Is(err, kv.CodeNoShard) {
			t.Errorf("the watch ends with %v", err)
		}
	})
}

// Such a cursor is from before a recovery, and the shard's revisions are not its children's.
func TestCursorCannotClaimASplit(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table := m.create(TableOptions{})
	for _, err := range table.Watch(t.Context(), allKeys, TableWatchOptions{Cursor: table.ID() + ".-5.7", Progress: true}) {
		if !errors.Is(err, ErrTableArgument) {
			t.Fatalf("the watch starts with %v", err)
		}
	}
}

// endingFollower is a ShardFollower that returns at once.
type endingFollower struct{ err error }

func (f endingFollower) FollowShard(context.Context, string, *Client, int64, func([]Revision, int64) error) error {
	return f.err
}

// A watch that went on without one of its shards would miss changes in silence.
func TestTableWatchFailsWhenItsFollowerEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, failure := newModel(t, protocol.Newest), errors.New("the feed has failed")
		table := m.create(byFirstPart)
		m.fill(table, 2, 1)
		for given, want := range map[error]error{failure: failure, nil: kv.CodeNoShard} {
			var got []error
			for _, err := range table.Watch(t.Context(), allKeys, TableWatchOptions{WatchOptions: WatchOptions{From: 1}, Follower: endingFollower{given}}) {
				got = append(got, err)
			}
			if len(got) != 1 || !errors.Is(got[0], want) {
				t.Errorf("the follower returns %v, and the watch yields %v", given, got)
			}
		}
	})
}
