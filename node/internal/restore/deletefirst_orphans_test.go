package restore_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/node/internal/restore"
)

func TestUnstagedRestoreDeletesTheChildrenOfALateSplit(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	for _, cancel := range []bool{false, true} {
		t.Run(fmt.Sprint("cancel=", cancel), func(t *testing.T) {
			t.Parallel()
			splitDuringRestore(t, cancel)
		})
	}
}

// savedTable is a table of one shard under protocol 3, with a backup in which "k" is "saved".
type savedTable struct {
	*testcluster.Cluster
	t        *testing.T
	table    *client.Table
	operator client.Options
	conn     *admin.Conn
	request  restore.KeyspaceRestore
}

func newSavedTable(t *testing.T) *savedTable {
	g := testcluster.Genesis(1)
	g.Protocol = protocol.V3
	return newSavedTableIn(t, g)
}

func newSavedTableIn(t *testing.T, g *client.Genesis) *savedTable {
	c := testcluster.Start(t, g, node.Options{})
	table, err := testcluster.Connect(t, c.Options).CreateTable(t.Context(), "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 1}})
	check(t, err)
	operator := client.Options{Dir: filepath.Join(c.Dir, "operator"), Timeout: testenv.Patience()}
	s := &savedTable{Cluster: c, t: t, table: table, operator: operator, conn: testcluster.Admin(t, operator),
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
		s.t.Errorf("a client that knows the children reads %q, want %q: %v", pair.Value, value, err)
	}
}

func (s *savedTable) run() error {
	_, err := restore.Run(s.t.Context(), s.operator, s.request)
	return err
}

// interrupt runs the restore until a condition holds at a report of progress.
func (s *savedTable) interrupt(when func(sent int64) bool) {
	s.t.Helper()
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	r := s.request
	r.Progress = func(sent, _ int64) {
		if when(sent) {
			cancel()
		}
	}
	if _, err := restore.Run(ctx, s.operator, r); !client.Unknown(err) {
		s.t.Fatalf("the interrupted restore: %v", err)
	}
}

// onlyHomeHidden holds at the first report.
func onlyHomeHidden(int64) bool { return true }

func (s *savedTable) children() (names []string) {
	all, err := s.conn.AllKeyspaces(s.t.Context())
	check(s.t, err)
	for _, k := range all {
		if strings.Contains(k.Name, ".") && !k.Deleting {
			names = append(names, k.Name)
		}
	}
	return names
}

func (s *savedTable) split() {
	for i := range 32 {
		s.put(fmt.Sprint(i), strings.Repeat("v", 1000))
	}
	s.Submit(s.conn, &directory.Configure{Name: "shard-bytes", Value: "24KiB"})
	testcluster.Until(s.t, "a split", func() bool { return len(s.children()) > 0 })
	s.put("k", "in a child")
}

func splitDuringRestore(t *testing.T, cancel bool) {
	s := newSavedTable(t)
	s.interrupt(onlyHomeHidden)
	s.split()
	s.request.Cancel = cancel
	if check(t, s.run()); len(s.children()) > 0 {
		t.Error("the children still serve")
	}
	if !cancel {
		s.expect("saved")
	} else if pair, _, err := s.table.Get(t.Context(), []byte("k")); err == nil {
		t.Errorf("a client that knows the children reads %q", pair.Value)
	}
}

func TestResumedRestoreKeepsTheChildrenOfARestoredShard(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	s := newSavedTable(t)
	s.interrupt(s.shardServes)
	s.expect("saved")
	s.request.Cancel = true // which would delete a shard that clients already write to
	if err := s.run(); err == nil || !strings.Contains(err.Error(), "some shards already serve") {
		t.Fatalf("a cancellation gives %v", err)
	}
	s.request.Cancel = false
	s.split()
	if check(t, s.run()); len(s.children()) == 0 {
		t.Fatal("the children were deleted")
	}
	s.expect("in a child")
}

func TestTwoOperatorsFinishARestoreByDeletingTheNamedChildren(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	s := newSavedTable(t)
	s.interrupt(onlyHomeHidden)
	s.split()
	second := auth.NewSigner(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	s.Submit(s.conn, &directory.ChangeOperators{Add: []directory.Operator{{Name: "second", Key: second.Public()}}, Threshold: 2})
	for refusal := s.run(); refusal != nil; refusal = s.run() {
		children := s.children()
		at := slices.IndexFunc(children, func(name string) bool {
			return strings.Contains(refusal.Error(), fmt.Sprintf("%q with `tagma keyspace delete`", name))
		})
		if at < 0 {
			t.Fatalf("the error names none of %q: %v", children, refusal)
		}
		d, err := s.conn.Directory(t.Context())
		check(t, err)
		p, err := s.conn.Approve(d, &directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: []byte(children[at])}, s.conn.Key())
		check(t, err)
		p.Sign(second)
		check(t, s.conn.Submit(t.Context(), p))
		testcluster.Until(t, "the deletion", func() bool { return !slices.Contains(s.children(), children[at]) })
	}
	if len(s.children()) > 0 {
		t.Error("the children still serve")
	}
	s.expect("saved")
}

// withEmptyLastGroup has two groups on one node, under protocol 3. The last owns almost no hash space.
func withEmptyLastGroup() *client.Genesis {
	g := testcluster.Genesis(1)
	g.Protocol, g.Settings = protocol.V3, map[string]string{"rebalance": "off"}
	g.Groups = []files.GenesisGroup{{Nodes: []int{0}, Ranges: directory.Ranges{{Hi: directory.Space - 1}}},
		{ID: 1, Nodes: []int{0}, Ranges: directory.Ranges{{Lo: directory.Space - 1, Hi: directory.Space}}}}
	return g
}

func TestTableWithDataInAnyGroupNeedsConsent(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	s := newSavedTableIn(t, withEmptyLastGroup())
	s.request.Replace = false
	if err := s.run(); err == nil || !strings.Contains(err.Error(), `The table "t" of keyspace "default" has data`) {
		t.Errorf("a restore without --yes gives %v", err)
	}
	s.expect("changed")
}

func TestAllKeyspacesOmitsNoneThatMoves(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c, ctx := testcluster.Start(t, withEmptyLastGroup(), node.Options{}), t.Context()
	_, _, err := testcluster.Connect(t, c.Options).Keyspace("moves").Put(ctx, kv.Put{Key: []byte("k")})
	check(t, err)
	conn := testcluster.Admin(t, client.Options{Dir: filepath.Join(c.Dir, "operator"), Timeout: testenv.Patience()})
	settled := func() bool {
		all, unlisted := conn.AllKeyspaces(ctx)
		if !errors.Is(unlisted, admin.ErrMoving) && (unlisted != nil || len(all) != 1) {
			t.Fatalf("the list is %v, want one keyspace: %v", all, unlisted)
		}
		s, err := conn.Directory(ctx)
		check(t, err)
		return unlisted == nil && planner.Settled(s)
	}
	testcluster.Until(t, "the groups' first reports", settled)
	for _, target := range slices.Repeat([]uint64{1, 0}, 20) { // few lists overlap a switch
		c.Submit(conn, &directory.MoveKeyspace{Keyspace: []byte("moves"), Target: target})
		testcluster.Until(t, "the end of the move", settled)
	}
}

func check(t *testing.T, err error) {
	if t.Helper(); err != nil {
		t.Fatal(err)
	}
}
