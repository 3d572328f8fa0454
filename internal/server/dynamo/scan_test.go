package dynamo_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/shardwalk"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/sim"
)

// clientLiar is honest with replicas, which would otherwise convict it and take its seats.
type clientLiar struct {
	host.Outbox
	honest host.Outbox
}

func (l clientLiar) ToReplica(seat int, f *wire.Frame) { l.honest.ToReplica(seat, f) }

// startGroupsWithALiar starts eight nodes. One is in both groups, and falsifies its answers.
func startGroupsWithALiar(t *testing.T) *testcluster.Cluster {
	const half = directory.Space / 2
	params, genesis := message.Defaults(), testcluster.Genesis(8)
	params.Quiet = 10
	genesis.Params, genesis.Demo = files.NewGenesisParams(params), true
	genesis.Groups = []files.GenesisGroup{
		{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Ranges{{Hi: half}}},
		{ID: 1, Nodes: []int{4, 5, 6, 3}, Ranges: directory.Ranges{{Lo: half, Hi: directory.Space}}},
	}
	cluster := testcluster.Create(t, genesis)
	for _, id := range []int{0, 1, 2, 4, 5, 6, 7} {
		cluster.Start(id, node.Options{})
	}
	cluster.Start(3, node.Options{Behave: func(cfg *message.Config, self int, signer auth.Signer, next host.Outbox, after func(message.Ticks, func())) (host.Outbox, error) {
		liar, err := sim.Behaviour("lie", cfg, self, signer, next, after)
		return clientLiar{liar, next}, err
	}})
	return cluster
}

// scanInTurns reads all segments at once. Each page comes from another gateway than the one before.
func scanInTurns(gateways []*gateway, segments int, parameters string) (ids []string) {
	pages := make([][]answer, segments)
	var all sync.WaitGroup
	for segment := range segments {
		all.Go(func() {
			for start, more := "", true; more; {
				g := gateways[(segment+len(pages[segment]))%len(gateways)]
				a := g.do("Scan", `{"TableName": "items", "Limit": 17, "Segment": %d, "TotalSegments": %d%s%s}`, segment, segments, parameters, start)
				pages[segment] = append(pages[segment], a)
				start, more = fmt.Sprintf(`, "ExclusiveStartKey": %s`, a.LastEvaluatedKey), a.LastEvaluatedKey != nil
			}
		})
	}
	all.Wait()
	return idsOf(slices.Concat(pages...))
}

// walkInTurns reads the items shard by shard, as a background task does, and returns how many distinct ones have an ID with
// a prefix. Each page comes from another client than the one before. After an error, it goes on from the same position.
func walkInTurns(ctx context.Context, tables []*client.Table, prefix string) (int, error) {
	seen := map[string]bool{}
	for at, page, failures := new(shardwalk.Position), 0, 0; at != nil; page++ {
		rows, next, err := tables[page%len(tables)].ControlPlane().Walk(ctx, kv.Range{Interval: schema.Items, Limit: 17}, *at)
		if err != nil {
			if failures++; failures > 10 {
				return 0, err
			}
			continue
		}
		for _, row := range rows {
			item, err := attr.Decode(row.Value)
			if err != nil {
				return 0, err
			}
			if id, _ := item["id"].(attr.String); strings.HasPrefix(string(id), prefix) {
				seen[string(id)] = true
			}
		}
		at = next
	}
	return len(seen), nil
}

// splitAndMove has the table's shards split, and then moves two of them to other groups.
func (w *world) splitAndMove() {
	admin, table := testcluster.Admin(w, w.operator()), w.table()
	w.cluster.Submit(admin, &directory.Configure{Name: directory.ShardBytesName, Value: "48KiB"})
	w.cluster.Submit(admin, &directory.Configure{Name: "rebalance", Value: "on"})
	var shards []client.TableShard
	testcluster.Until(w, "the shards have split", func() bool {
		shards, _ = table.Shards(w.Context()) // it is asked again
		return len(shards) >= 8
	})
	w.cluster.Submit(admin, &directory.Configure{Name: "rebalance", Value: "off"})
	var now *directory.Snapshot
	settled := func() bool {
		var err error
		now, err = admin.Directory(w.Context())
		return err == nil && planner.Settled(now)
	}
	testcluster.Until(w, "the splits have ended", settled)
	shards, err := table.Shards(w.Context())
	w.must(err)
	for _, s := range shards[1:3] {
		name := []byte(s.Keyspace)
		others := slices.DeleteFunc(slices.Clone(now.LiveGroups()), func(g *directory.Group) bool { return g.ID == now.Owner(name).ID })
		target := others[0].ID
		w.cluster.Submit(admin, &directory.MoveKeyspace{Keyspace: name, Target: target})
		testcluster.Until(w, "the shard has moved", func() bool { return settled() && now.Owner(name).ID == target })
	}
}

func TestScansHaveEachUnchangedItemOnceBesideSplitsMovesAndALiar(t *testing.T) {
	testenv.FullTier(t)
	for layout, create := range map[string]func(*gateway, int, bool){"ordered": (*gateway).create, "hashed": (*gateway).createHashed} {
		t.Run(layout, func(t *testing.T) {
			t.Parallel()
			const items = 300
			w := newWorld(t, startGroupsWithALiar(t))
			gateways := []*gateway{w.gateway(), w.gateway(), w.gateway()}
			create(gateways[0], 3, true)
			gateways[0].fill("a", items, 1000)
			want := make([]string, items)
			for i := range want {
				want[i] = fmt.Sprint("a", i)
			}
			slices.Sort(want)

			changing, stop := context.WithCancel(t.Context())
			var running sync.WaitGroup
			defer running.Wait()
			defer stop()
			for segments, parameters := range map[int]string{1: "", 5: "", 2: `, "IndexName": "colours"`} {
				running.Go(func() {
					for round := 0; round == 0 || changing.Err() == nil; round++ {
						gateways[0].try("PutItem", `{"TableName": "items", "Item": {"id": {"S": "b%d"}, "colour": {"S": "c%d"}}}`, round%9, round)
						ids := slices.DeleteFunc(scanInTurns(gateways, segments, parameters), func(id string) bool { return strings.HasPrefix(id, "b") })
						if !slices.Equal(ids, want) {
							t.Errorf("%d segments%s have %d items, of which %d are distinct", segments, parameters, len(ids), len(slices.Compact(ids)))
							return
						}
					}
				})
			}
			other := &world{t, w.cluster, testcluster.Connect(t, w.cluster.Options).Keyspace(w.keyspace), w.keyspace}
			tables := []*client.Table{w.table(), other.table()}
			running.Go(func() {
				for round := 0; round == 0 || changing.Err() == nil; round++ {
					if found, err := walkInTurns(t.Context(), tables, "a"); err != nil || found != items {
						t.Errorf("a walk finds %d items (%v)", found, err)
						return
					}
				}
			})
			w.splitAndMove()
		})
	}
}
