package dynamo_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
)

const doomedItems = 6

// editSchema stores a change that no request makes by itself.
func (w *world) editSchema(edit func(*schema.Table)) {
	w.Helper()
	_, err := store.New(w.client, w.keyspace, store.Options{}).Alter(w.Context(), "items", func(s *schema.Table) error { edit(s); return nil })
	w.must(err)
}

// doom fills the table with items that have expired, and enables its TTL. No task runs yet.
func (g *gateway) doom() {
	g.Helper()
	g.do("UpdateTimeToLive", enableTTL)
	for i := range doomedItems {
		g.putExpired(fmt.Sprint("expired", i))
	}
}

// doomedTables returns a table whose items have expired, the same with a schema that
// is stored apart from its key because of its length, and one that is being deleted.
func doomedTables(t *testing.T, cluster *testcluster.Cluster) (worlds []*world) {
	for _, edit := range []func(*schema.Table){
		func(*schema.Table) {},
		func(s *schema.Table) { s.Tags = map[string]string{"long": strings.Repeat("v", 1000)} },
		func(s *schema.Table) { s.TTL, s.Deleting = "", true },
	} {
		g := newWorld(t, cluster).gateway()
		g.create(2, true)
		g.doom()
		g.editSchema(edit)
		worlds = append(worlds, g.world)
	}
	return worlds
}

// expectSpared looks at the schema before any gateway has seen the restored table.
func (w *world) expectSpared() {
	w.Helper()
	if s := w.schema(); s.TTL != "" || s.Deleting {
		w.Errorf("gateways would delete from the restored table: %s", s.Encode())
		return
	}
	if items := idsOf(w.gateway().pages("Scan", "")); len(items) != doomedItems {
		w.Errorf("the restored table has %q", items)
	}
}

// expectIndexServes requires that a restored index serves at once, and is not rebuilt, even if the schema changes first.
func (w *world) expectIndexServes() {
	w.Helper()
	g, entries := w.gateway(), w.rows("x")
	g.do("UpdateTable", `{"TableName": "items", "DeletionProtectionEnabled": true}`)
	scan := func() {
		if items := idsOf(g.pages("Scan", `, "IndexName": "colours"`)); len(items) != doomedItems {
			w.Errorf("the restored index has %q", items)
		}
	}
	scan()
	g.maintain()
	testcluster.Until(w, "the generations are stored", func() bool { return len(w.rows("m")) > 1 })
	scan()
	if !slices.EqualFunc(entries, w.rows("x"), func(a, b kv.KV) bool { return a.Mod == b.Mod }) {
		w.Error("the restored index was rebuilt")
	}
}

func (w *world) backUpAll() (dir string) {
	w.Helper()
	dir = filepath.Join(w.TempDir(), "backup")
	_, err := node.BackupCluster(w.Context(), w.operator(), dir, nil)
	w.must(err)
	return dir
}

func TestRestoreOfATableStopsItsDeletions(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	worlds := doomedTables(t, testcluster.Start(t, testcluster.Genesis(1), node.Options{}))
	backup := worlds[0].backUpAll()
	for _, w := range worlds {
		_, err := node.RestoreKeyspace(t.Context(), w.operator(), node.KeyspaceRestore{Backup: backup, Keyspace: w.keyspace, Table: "items", Replace: true})
		w.must(err)
		w.expectSpared()
	}
	if !t.Failed() {
		worlds[0].expectIndexServes()
	}
}

// The sweep has read an expired item, and the restore keeps that item's revision.
func TestSlowSweepSparesARestoredTable(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	g := newWorld(t, testcluster.Start(t, testcluster.Genesis(1), node.Options{})).gateway()
	g.create(1, false)
	g.do("UpdateTimeToLive", enableTTL)
	g.editSchema(func(s *schema.Table) { s.Settling = false }) // or a task would replace the version
	_, _, err := g.table().Delete(t.Context(), kv.DeleteRange{Interval: schema.Fences})
	g.must(err)
	g.putExpired("expired")
	restore := g.backUp()

	deletion := g.breakAt(1, store.BeforeCommit)
	g.maintain()
	deletion.await()
	restore()
	end := g.breakAt(1, store.AfterSweep)
	deletion.resume()
	end.await()
	end.resume()
	if g.get("expired") == nil {
		t.Error("the sweep has deleted a restored item")
	}
}

// The backup is from between a loss of writes and the rebuild.
func TestRestoreDoesNotVouchForADoubtfulIndex(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	g := newWorld(t, testcluster.Start(t, testcluster.Genesis(1), node.Options{})).gateway()
	g.create(1, true)
	g.put("a", "red")
	restore := g.backUp()
	g.put("b", "red")
	restore()
	g.editSchema(func(s *schema.Table) { s.SetIndexesVerified(false) })
	_, _, err := g.table().Delete(t.Context(), kv.DeleteRange{Interval: g.schema().Indexes[0].Entries()})
	g.must(err)
	restore = g.backUp()
	g.put("c", "red")
	restore()

	const scan = `{"TableName": "items", "IndexName": "colours"}`
	g.expect("ValidationException", "Scan", scan)
	g.maintain()
	var a answer
	testcluster.Until(t, "the index serves again", func() bool {
		a = g.try("Scan", scan)
		return a.Code == ""
	})
	if a.Count != 1 {
		t.Errorf("the index has %d items", a.Count)
	}
}

func TestRestoreOfAClusterStopsTheDeletionsOfItsTables(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cluster := testcluster.Start(t, testcluster.Genesis(1), node.Options{})
	worlds := doomedTables(t, cluster)
	backup := worlds[0].backUpAll()
	cluster.StopAll()

	to := node.NewCluster{Operator: filepath.Join(cluster.Dir, "operator"), Revisions: node.Revisions{BumpTo: machine.BumpTarget(time.Now().UnixMilli())}}
	restore := func() *client.Genesis {
		to.Dir = filepath.Join(t.TempDir(), "new")
		restored, err := node.RestoreContext(t.Context(), nil, backup, to)
		worlds[0].must(err)
		return restored.Created
	}
	first, second := restore(), restore()
	if first.Recovered.Root != second.Recovered.Root {
		t.Errorf("two restores give the roots %s and %s", first.Recovered.Root, second.Recovered.Root)
	}
	cluster.StartDir(filepath.Join(to.Dir, "node-0"), node.Options{})
	cluster.Options.Genesis = second
	for _, w := range worlds {
		w.client = testcluster.Connect(t, cluster.Options).Keyspace(w.keyspace)
		w.expectSpared()
	}
	if !t.Failed() {
		worlds[0].expectIndexServes()
	}
}

// createAcrossGroups makes an indexed table with shards in both of two groups, and its schema in the second or not.
func createAcrossGroups(t *testing.T, cluster *testcluster.Cluster, schemaInSecond bool) *gateway {
	for {
		g := newWorld(t, cluster).gateway()
		g.create(4, true)
		table := g.table()
		shards := table.Keyspaces()
		second := len(slices.DeleteFunc(slices.Clone(shards), func(name string) bool { return !inSecondGroup(name) }))
		if second == 2 && inSecondGroup(shards[table.ShardOf(schema.Row)]) == schemaInSecond {
			return g
		}
	}
}

// restoreSecondGroup replaces it with what a backup has, and so loses all its later writes.
func (w *world) restoreSecondGroup(backup string) {
	w.cluster.Stop(4, 5, 6)
	operator := testcluster.Admin(w, w.operator())
	w.cluster.Submit(operator, &directory.Condemn{Group: 1})
	text, err := node.RecoverGroup(w.Context(), nil, w.operator(), node.GroupRecovery{Group: 1, Backup: backup, Destroyed: []int{4, 5, 6},
		Nodes: []int{0, 1, 2, 3}, Seeds: []string{w.cluster.NodeDir(0), w.cluster.NodeDir(1), w.cluster.NodeDir(2)}, AcceptLoss: true})
	w.must(err)
	proposal, err := admin.ParseProposal(text)
	w.must(err)
	w.cluster.Submit(operator, proposal.Command)
}

// The subtests share the cluster's only recovery.
func TestRestoreOfAGroup(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	cluster := startSecondGroupOn(t, 3, 4, 5, 6)
	doomed, indexed := createAcrossGroups(t, cluster, true), createAcrossGroups(t, cluster, false)
	doomed.doom()
	indexed.editSchema(func(s *schema.Table) {
		s.Indexes = append(s.Indexes, schema.Index{Name: "shades", ID: "SHADESID", Key: s.Indexes[0].Key, Projection: schema.KeysOnly, State: schema.Creating})
	})
	const items = 40
	indexed.fill("item", items, 0)
	stop := indexed.maintain()
	indexed.awaitSettled()
	stop()
	backup := indexed.backUpAll()
	for i := range items {
		indexed.put(fmt.Sprint("item", i), fmt.Sprint("colour", i))
	}
	indexed.pages("Scan", `, "IndexName": "colours"`) // so the gateway has found the index right before
	indexed.restoreSecondGroup(backup)

	t.Run("stops deletions", func(t *testing.T) {
		doomed.TB = t
		doomed.expectSpared()
	})
	t.Run("rebuilds indexes", func(t *testing.T) {
		g := indexed
		g.TB = t
		if stored := len(g.rows("i")); stored != items {
			t.Fatalf("%d items are stored", stored)
		}
		for _, index := range []string{"colours", "shades"} {
			g.expect("ValidationException", "Scan", `{"TableName": "items", "IndexName": %q}`, index)
		}
		if t.Failed() {
			return
		}
		g.maintain()
		for _, index := range []string{"colours", "shades"} {
			var a answer
			testcluster.Until(t, "the index serves again", func() bool {
				a = g.try("Scan", `{"TableName": "items", "IndexName": %q}`, index)
				return a.Code == ""
			})
			if a.Count != items {
				t.Errorf("index %s has %d of %d items", index, a.Count, items)
			}
		}
		if entries := g.checkEntries(); entries != 2*items {
			t.Errorf("the indexes have %d entries", entries)
		}
	})
}

// The query needs only shards of the first group.
func TestIndexServesWhileAnotherShardIsDown(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	cluster := startTwoGroups(t)
	g := createAcrossGroups(t, cluster, false)
	table, s := g.table(), g.schema()
	colour := ""
	for i := 0; colour == "" || inSecondGroup(table.Keyspaces()[table.ShardOf(entryOf(g.world, s, colour))]); i++ {
		colour = fmt.Sprint("colour", i)
	}
	query := fmt.Sprintf(`{"TableName": "items", "IndexName": "colours", "KeyConditionExpression": "colour = :c", "ExpressionAttributeValues": {":c": {"S": %q}}}`, colour)
	g.get("opens the table")
	cluster.Stop(4, 5)
	for range 3 {
		g.do("Query", "%s", query)
	}
}

func entryOf(w *world, s *schema.Table, colour string) []byte {
	item := attr.Map{"id": attr.String("a"), "colour": attr.String(colour)}
	row, err := s.RowOfItem(item)
	w.must(err)
	return s.Indexes[0].Entry(item, row)
}
