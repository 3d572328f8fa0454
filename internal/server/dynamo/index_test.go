package dynamo_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestPausedGatewayCannotMissAnIndex(t *testing.T) {
	t.Parallel()
	cluster := startCluster(t, nil)
	for _, step := range []store.Step{store.BeforeCommit, store.BeforeFence} {
		t.Run(string(step), func(t *testing.T) {
			w := newWorld(t, cluster)
			paused, other := w.gateway(), w.gateway()
			other.create(4, false)
			if step == store.BeforeCommit {
				paused.fill("old", 40, 0) // every shard has a fence
			}
			b := paused.breakAt(1, step)
			var writing sync.WaitGroup
			writing.Go(func() { paused.put("late", "blue") })
			b.await()

			other.maintain()
			other.addIndex()
			w.awaitSettled()
			b.resume()
			writing.Wait()
			w.checkEntries()
			found := other.pages("Query", `, "IndexName": "colours", "KeyConditionExpression": "colour = :c", "ExpressionAttributeValues": {":c": {"S": "blue"}}`)
			if ids := idsOf(found); !slices.Equal(ids, []string{"late"}) {
				t.Errorf("the index has the blue items %q", ids)
			}
		})
	}
}

func TestBackfillLeavesChangedItemsToTheirWriters(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	builder, writer := w.gateway(), w.gateway()
	writer.create(2, false)
	writer.fill("old", 1100, 0) // two pages
	b := builder.breakAt(1, store.BeforeEntries)
	builder.maintain()
	builder.addIndex()
	b.await()
	writer.expect("ValidationException", "Scan", `{"TableName": "items", "IndexName": "colours"}`)
	for i := range 10 {
		writer.put(fmt.Sprint("old", i), "green")
		writer.do("DeleteItem", `{"TableName": "items", "Key": {"id": {"S": "old%d"}}}`, 10+i)
		writer.do("UpdateItem", `{"TableName": "items", "Key": {"id": {"S": "old%d"}}, "UpdateExpression": "REMOVE filler"}`, 20+i)
	}
	b.resume()
	w.awaitSettled()
	if entries := w.checkEntries(); entries != 1090 {
		t.Errorf("%d entries", entries)
	}
	writer.removeIndex()
	w.awaitSettled()
	if entries := w.checkEntries(); entries != 0 {
		t.Errorf("%d entries are left", entries)
	}
}

var taskSteps = []store.Step{store.AfterLock, store.BeforeEntries, store.AfterWork, store.BeforeRecord}

// stepsOfAChange counts the taskSteps of clearing the fences, and of the only page of a small table.
const stepsOfAChange = 3 + 4

// interruption does something to a table while a gateway stands at a step of its index's creation or deletion.
type interruption func(w *world, changer *gateway, b *breakpoint, step int, stop func())

// interruptEveryStep requires that both changes end with the right entries, and with gateways of the old schema excluded.
func interruptEveryStep(t *testing.T, cluster *testcluster.Cluster, parallel bool, interrupt interruption) {
	for _, change := range []string{"create", "delete"} {
		for step := 1; step <= stepsOfAChange; step++ {
			t.Run(fmt.Sprint(change, step), func(t *testing.T) {
				if parallel {
					t.Parallel()
				}
				w := newWorld(t, cluster)
				changer, outdated := w.gateway(), w.gateway()
				outdated.create(2, change == "delete")
				outdated.fill("old", 20, 0)
				b := changer.breakAt(step, taskSteps...)
				stop := changer.maintain()
				if change == "create" {
					changer.addIndex()
				} else {
					changer.removeIndex()
				}
				b.await()
				interrupt(w, changer, b, step, stop)
				w.awaitSettled()
				outdated.fill("new", 10, 0)
				if entries := w.checkEntries(); (entries >= 30) != (change == "create") {
					t.Errorf("%d entries", entries)
				}
			})
		}
	}
}

func TestAnotherGatewayFinishesAfterACrashAtEveryStep(t *testing.T) {
	t.Parallel()
	interruptEveryStep(t, startCluster(t, nil), true, func(w *world, _ *gateway, b *breakpoint, _ int, stop func()) {
		stop()
		b.resume()
		w.gateway().maintain()
	})
}

func TestIndexChangeSurvivesASplitAtEveryStep(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cluster := startCluster(t, map[string]string{"rebalance": "on", directory.ShardBytesName: "256KiB"})
	interruptEveryStep(t, cluster, true, func(w *world, _ *gateway, b *breakpoint, _ int, _ func()) {
		w.gateway().fill("large", 24, 32<<10)
		testcluster.Until(w, "a shard splits", func() bool {
			shards, err := w.table().Shards(w.Context())
			w.must(err)
			return len(shards) > 2
		})
		b.resume()
	})
}

// The backup is taken at one step and restored at the next, so the restore undoes exactly what the gateway believes that it has just done.
func TestIndexChangeSurvivesARestoreAtEveryStep(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	interruptEveryStep(t, startCluster(t, nil), false, func(w *world, changer *gateway, b *breakpoint, step int, _ func()) {
		restore := w.backUp()
		if step == stepsOfAChange {
			b.resume()
			w.awaitSettled()
			restore()
			return
		}
		next := changer.breakAt(1, taskSteps...)
		b.resume()
		next.await()
		restore()
		next.resume()
	})
}

func TestRestoreStopsTheDeletionOfAnIndex(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	g := w.gateway()
	g.create(2, true)
	g.fill("old", 20, 0)
	restore := w.backUp()
	b := g.breakAt(1, store.BeforeEntries)
	g.maintain()
	g.removeIndex()
	b.await()
	restore()
	b.resume()
	g.do("UpdateTimeToLive", `{"TableName": "items", "TimeToLiveSpecification": {"Enabled": true, "AttributeName": "until"}}`)
	w.awaitSettled() // so the task has gone on
	if entries := w.checkEntries(); entries != 20 {
		t.Errorf("%d entries", entries)
	}
}

func TestRestoredTableHasItsSchemaForRunningGateways(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	g := w.gateway()
	g.maintain()
	g.create(2, true)
	g.fill("old", 20, 0)
	restore := w.backUp()
	for _, mistake := range []func(){
		func() { g.removeIndex(); w.awaitSettled(); g.fill("lost", 10, 0) },
		func() { g.do("DeleteTable", `{"TableName": "items"}`) },
		func() { g.do("DeleteTable", `{"TableName": "items"}`); g.create(3, false); g.fill("lost", 10, 0) },
	} {
		mistake()
		restore()
		g.fill("new", 10, 0)
		if entries, found := w.checkEntries(), idsOf(g.pages("Scan", `, "IndexName": "colours"`)); entries != 30 || len(found) != 30 {
			t.Fatalf("%d entries, and the index has %q", entries, found)
		}
	}
}

func TestQueryOfADeletedIndexFails(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	outdated, other := w.gateway(), w.gateway()
	other.maintain()
	other.create(1, true)
	outdated.put("a", "red")
	other.removeIndex()
	w.awaitSettled()
	outdated.expect("ValidationException", "Scan", `{"TableName": "items", "IndexName": "colours"}`)
	other.addIndex()
	w.awaitSettled()
	if ids := idsOf(outdated.pages("Scan", `, "IndexName": "colours"`)); len(ids) != 1 {
		t.Errorf("the new index has %q", ids)
	}
	other.removeIndex()
	w.awaitSettled()
	other.addIndex() // under the same name, with other rows
	w.awaitSettled()
	if ids := idsOf(outdated.pages("Scan", `, "IndexName": "colours"`)); len(ids) != 1 {
		t.Errorf("the third index has %q", ids)
	}
}

func TestTransactionFollowsTheIndexesOfAllItsTables(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	outdated, other := w.gateway(), w.gateway()
	other.maintain()
	other.create(1, false)
	other.do("CreateTable", createWithKey, "first", "serial")
	const paint = `{"TransactItems": [{"Put": {"TableName": "first", "Item": {"serial": {"N": "1"}}}},
		{"Update": {"TableName": "items", "Key": {"id": {"S": "a"}}, "UpdateExpression": "SET colour = :c", "ExpressionAttributeValues": {":c": %s}}}]}`
	outdated.do("TransactWriteItems", paint, `{"S": "red"}`)
	other.addIndex()
	w.awaitSettled()
	outdated.do("TransactWriteItems", paint, `{"S": "blue"}`)
	w.checkEntries()

	outdated.expect("TransactionCanceledException", "TransactWriteItems", paint, `{"N": "1"}`)
	other.removeIndex()
	w.awaitSettled()
	outdated.do("TransactWriteItems", paint, `{"N": "1"}`)
}
