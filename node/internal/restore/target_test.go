package restore_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/node/internal/restore"
)

// savedTable is a table of one shard, with a backup in which "k" is "saved".
type savedTable struct {
	*testcluster.Cluster
	t        *testing.T
	table    *client.Table
	operator client.Options
	request  restore.KeyspaceRestore
}

func newSavedTable(t *testing.T, g *client.Genesis) *savedTable {
	c := testcluster.Start(t, g, node.Options{})
	table, err := testcluster.Connect(t, c.Options).CreateTable(t.Context(), "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 1}})
	check(t, err)
	operator := client.Options{Dir: filepath.Join(c.Dir, "operator"), Timeout: testenv.Patience()}
	s := &savedTable{Cluster: c, t: t, table: table, operator: operator,
		request: restore.KeyspaceRestore{Backup: filepath.Join(t.TempDir(), "backup"), Keyspace: "default", Table: "t", Replace: true}}
	s.put("k", "saved")
	_, err = node.BackupCluster(t.Context(), operator, s.request.Backup, nil)
	check(t, err)
	s.put("k", "changed")
	return s
}

func (s *savedTable) put(key, value string) {
	s.t.Helper()
	_, _, err := s.table.Put(s.t.Context(), kv.Put{Key: []byte(key), Value: []byte(value)})
	check(s.t, err)
}

func (s *savedTable) expect(value string) {
	s.t.Helper()
	if pair, _, err := s.table.Get(s.t.Context(), []byte("k")); string(pair.Value) != value {
		s.t.Errorf("the table has %q, want %q: %v", pair.Value, value, err)
	}
}

func (s *savedTable) run() error {
	_, err := restore.Run(s.t.Context(), s.operator, s.request)
	return err
}

// withEmptyLastGroup has two groups on one node. The last owns almost no hash space.
func withEmptyLastGroup() *client.Genesis {
	g := testcluster.Genesis(1)
	g.Settings = map[string]string{"rebalance": "off"}
	g.Groups = []files.GenesisGroup{{Nodes: []int{0}, Ranges: directory.Ranges{{Hi: directory.Space - 1}}},
		{ID: 1, Nodes: []int{0}, Ranges: directory.Ranges{{Lo: directory.Space - 1, Hi: directory.Space}}}}
	return g
}

func TestTableWithDataInAnyGroupNeedsConsent(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	s := newSavedTable(t, withEmptyLastGroup())
	s.request.Replace = false
	if err := s.run(); err == nil || !strings.Contains(err.Error(), `The table "t" of keyspace "default" has data`) {
		t.Errorf("a restore without --yes gives %v", err)
	}
	s.expect("changed")
}

func check(t *testing.T, err error) {
	if t.Helper(); err != nil {
		t.Fatal(err)
	}
}
