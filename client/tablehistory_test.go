package client_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

func TestStreamOfOneShardStopsACompaction(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		s, ctx := startSites(t, network, testcluster.Genesis(1), 0), t.Context()
		table, err := testcluster.Connect(t, s.Options).CreateTable(ctx, "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 2}})
		s.must(err)
		for _, key := range keysOfTwoShards(table) {
			route, err := table.Route(key)
			s.must(err)
			_, err = route.Execute(ctx, kv.SetRetention{Millis: time.Hour.Milliseconds(), Stream: true})
			s.must(err)
			if h, err := table.History(ctx); err != nil || h != (client.TableHistory{Stream: time.Hour, Uneven: true}) {
				t.Errorf("the history is %+v, %v", h, err)
			}
			if err := table.Compact(ctx, 0); !errors.Is(err, client.ErrStreamHistory) {
				t.Errorf("the compaction gives %v", err)
			}
			s.must(table.ControlPlane().HoldHistory(ctx, 0))
		}
	})
}

// Without a stream, it would compact past the deletion, which is a record.
func TestDefragmentAtTheQuotaKeepsAStream(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		s, ctx, key := startSites(t, network, testcluster.Genesis(1), 0), t.Context(), kv.Key([]byte("k"))
		c := testcluster.Connect(t, s.Options)
		table, err := c.CreateTable(ctx, "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 1}})
		s.must(err)
		route, err := table.Route(key)
		s.must(err)
		s.put(route, "k", "v")
		_, revision, err := route.Delete(ctx, kv.DeleteRange{Interval: key})
		s.must(err)
		s.must(route.Compact(ctx, revision))
		s.must(table.ControlPlane().HoldHistory(ctx, 24*time.Hour))
		operator := s.Options
		operator.Key = s.Key("operator")
		s.Submit(testcluster.Admin(t, operator), &directory.Configure{Name: "keyspace-quota", Value: "1"})
		if _, _, err := route.Put(ctx, kv.Put{Key: key.Key}); !errors.Is(err, client.ErrQuota) {
			t.Fatalf("a put gives %v", err)
		}

		expectCompacted := func(want int64) {
			t.Helper()
			if now, err := route.Execute(ctx, kv.GetHistory{}); err != nil || now.Revision != want || now.Reply.(kv.HistoryReply).Compacted != want {
				t.Errorf("want revision %d, and the shard has %+v, %v", want, now, err)
			}
		}
		_, _, err = c.ControlPlane().DefragmentTable(ctx, table)
		s.must(err)
		expectCompacted(revision)
		s.must(table.ControlPlane().TrimStream(ctx))
		expectCompacted(revision + 1)
	})
}

func TestNoCallTrimsAStream(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		s, ctx, key := startSites(t, network, testcluster.Genesis(1), 0), t.Context(), kv.Key([]byte("k"))
		c := testcluster.Connect(t, s.Options)
		table, err := c.CreateTable(ctx, "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 1}})
		s.must(err)
		s.must(table.ControlPlane().HoldHistory(ctx, 24*time.Hour))
		route, err := table.Route(key)
		s.must(err)
		s.put(route, "k", "v")
		_, revision, err := route.Delete(ctx, kv.DeleteRange{Interval: key})
		s.must(err)

		compact := kv.Compact{Revision: revision}
		for _, shard := range []*client.Client{route, c.Keyspace(table.Keyspaces()[0])} {
			for _, op := range []kv.Op{compact, kv.As{User: kv.Root, Op: compact}, kv.SetRetention{Millis: kv.MinHistory, Stream: true}, kv.SetRetention{Stream: true}} {
				if _, err := shard.Execute(ctx, op); !errors.Is(err, client.ErrStreamHistory) || client.Unknown(err) {
					t.Errorf("%#v gives %v", op, err)
				}
			}
			if _, err := shard.ControlPlane().CompactAll(ctx); !errors.Is(err, client.ErrStreamHistory) || client.Unknown(err) {
				t.Errorf("the compaction of all history gives %v", err)
			}
		}
		s.must(table.SetHistory(ctx, time.Second))
		bubble.Advance(time.Minute)
		if now, err := route.Execute(ctx, kv.GetHistory{}); err != nil || now.Revision != revision || now.Reply.(kv.HistoryReply).Compacted != 0 {
			t.Errorf("after revision %d, the shard has %+v, %v", revision, now, err)
		}
	})
}

func TestMovedShardKeepsItsPeriod(t *testing.T) {
	const period = 32 * time.Second
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		genesis, ctx, key := testcluster.Genesis(1), t.Context(), kv.Key([]byte("k"))
		genesis.Settings = map[string]string{"rebalance": "off", "table-history": "1s"}
		genesis.Groups = []files.GenesisGroup{{Nodes: []int{0}, Ranges: directory.Ranges{{Hi: directory.Space - 1}}},
			{ID: 1, Nodes: []int{0}, Ranges: directory.Ranges{{Lo: directory.Space - 1, Hi: directory.Space}}}}
		s := startSites(t, network, genesis, 0)
		table, err := testcluster.Connect(t, s.Options).CreateTable(ctx, "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 1}})
		s.must(err)
		s.must(table.SetHistory(ctx, period))
		route, err := table.Route(key)
		s.must(err)
		s.put(route, "k", "old")
		at := quietMoment()
		s.put(route, "k", "new")

		operator, shard := s.Options, []byte(table.Keyspaces()[0])
		operator.Key = s.Key("operator")
		conn := testcluster.Admin(t, operator)
		s.Submit(conn, &directory.MoveKeyspace{Keyspace: shard, Target: 1})
		testcluster.Until(t, "the move", func() bool {
			d, err := conn.Directory(ctx)
			return err == nil && d.Owner(shard).ID == 1
		})
		bubble.Advance(time.Until(at.Add(period - time.Second)))
		cursor, err := table.CursorAt(ctx, key, at)
		s.must(err)
		if page, err := table.Page(ctx, kv.Range{Interval: key}, cursor); err != nil || string(page.KVs[0].Value) != "old" {
			t.Errorf("within the period, the page is %+v, %v", page, err)
		}
		bubble.Advance(period / 2)
		_, err = table.CursorAt(ctx, key, at)
		refusedTime(t, err, client.TimeTooOld)
	})
}

func TestSetHistoryExplainsItsRefusals(t *testing.T) {
	for name, c := range map[string]struct {
		fixed  bool
		period time.Duration
		want   error
		next   string
	}{
		"too short":   {false, time.Second - 1, client.ErrTableArgument, "from 1s to 87600h"},
		"too long":    {false, 87601 * time.Hour, client.ErrTableArgument, "from 1s to 87600h"},
		"fixed table": {true, time.Hour, client.ErrTableArgument, "`tagma table upgrade t --keyspace=default`"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(t *testing.T, network *bubble.Network) {
				genesis := testcluster.Genesis(1)
				s := startSites(t, network, genesis, 0)
				options := client.TableOptions{TableLayout: client.TableLayout{Shards: 1}, Fixed: c.fixed}
				table, err := testcluster.Connect(t, s.Options).CreateTable(t.Context(), "t", options)
				s.must(err)
				if err := table.SetHistory(t.Context(), c.period); !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.next) {
					t.Errorf("the error is %v, want %v with %q", err, c.want, c.next)
				}
			})
		})
	}
}
