package compat

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// TestGroupFixtures opens what scripts/fixtures.sh wrote with v0.2.
func TestGroupFixtures(t *testing.T) {
	t.Parallel()
	for _, f := range []Fixture{GroupsClean, GroupsKilled} {
		t.Run(string(f), func(t *testing.T) {
			testenv.FullTier(t)
			c, move := startGroups(t, f)
			c.run("proposal", "submit", filepath.Join(c.Dir, "proposal"))
			c.await("the proposed setting", func(s *directory.Snapshot) bool { return s.Policy.Settings.TxnOps == 200 })
			checkFixture(t, c, move, 2)
		})
	}
	t.Run(string(GroupsBackup), func(t *testing.T) {
		tagma, dir := testcluster.Tagma(t), Unpack(t, GroupsBackup)
		output(t, dir, tagma, "verify", "backup")
		args := []string{"restore", "backup", "--spare-keys", "--dir", "restored", "--propose", "proposal"}
		args = append(args, testcluster.AddressFlags(t, "--node", 4)...)
		output(t, dir, tagma, args...)
		sign(t, tagma, dir, filepath.Join(dir, "proposal"))
		output(t, dir, tagma, "restore", "backup", "--dir", "restored", "--proposal", "proposal")
		c := testcluster.Attach(t, filepath.Join(dir, "restored"))
		c.StartAll(tagma)
		_, err := connect(t, c.Dir, "shop").Login(t.Context(), "root", "root-password") // the client has a new key
		check(t, err)
		checkRestoredContents(t, c.Dir)
		checkGroupContents(t, c.Dir, "client-")
	})
}

// attachAtOwnPorts unpacks a cluster, and returns it with the directory that its client has saved.
//
// Changing the nodes' addresses would take operator commands, which alter the state under test.
// So the nodes keep their ports, which lie outside the ranges of testport, of demos and of ephemeral ports,
// and concurrent runs of one fixture take turns by binding the first port for UDP.
func attachAtOwnPorts(t *testing.T, f Fixture) (*testcluster.Processes, *directory.Copy) {
	return attachDirAtOwnPorts(t, Unpack(t, f))
}

// attachDirAtOwnPorts is attachAtOwnPorts for a cluster that is already unpacked.
func attachDirAtOwnPorts(t *testing.T, dir string) (*testcluster.Processes, *directory.Copy) {
	c := testcluster.Attach(t, dir)
	_, saved, err := files.ReadKnown(filepath.Join(c.Dir, "client"))
	check(t, err)
	testcluster.Await(t, func() error {
		lock, err := net.ListenPacket("udp", saved.Nodes[0].Address)
		if err == nil {
			t.Cleanup(func() { check(t, lock.Close()) })
		}
		return err
	})
	return c, saved
}

// startGroups runs a fixture's nodes with this build, and returns the move that was under way.
func startGroups(t *testing.T, f Fixture) (*operated, directory.Move) {
	tagma := testcluster.Tagma(t)
	c, saved := attachAtOwnPorts(t, f)
	move := saved.Owner([]byte("shop")).Orders.Move
	if move.Number == 0 || move.Stage != directory.Copying {
		t.Fatalf("the fixture has the move %+v", move)
	}
	c.StartAll(tagma)
	return operate(t, c), move
}

// checkFixture waits for the end of the move, and checks all that the fixture holds.
func checkFixture(t *testing.T, c *operated, move directory.Move, version int) {
	owner := move.Target
	if time.Now().UnixMilli() < move.Started { // a clock that is behind the fixture's cancels the move
		owner = move.Source
	}
	if got := c.await("the end of the move", noneBusy).Owner([]byte("shop")).ID; got != owner {
		t.Errorf("group %d owns the keyspace after %+v", got, move)
	}
	checkMovedContents(t, c, version)
}

// checkMovedContents checks all that a fixture with groups holds, wherever its move has left the keyspace.
func checkMovedContents(t *testing.T, c *operated, version int) {
	checkContents(t, c.Dir)
	checkGroupContents(t, c.Dir, "")
	checkCursor(t, c.Dir)
	checkReceipt(t, c.Dir)
	c.awaitHealth(version)
	c.requireNoEvidence()
}

func openOrders(t *testing.T, dir string) *client.Table {
	t.Helper()
	table, err := connect(t, dir, "default").Table(t.Context(), "orders")
	check(t, err)
	return table
}

// checkGroupContents checks the table and the confined clients, whose directories have a prefix.
func checkGroupContents(t *testing.T, dir, prefix string) {
	want := []string{"note/1=seen", "note/2=missed", "note/3=missed"}
	for i := 10; i < 50; i++ {
		want = append(want, fmt.Sprintf("user%d/total=%d", i, i))
	}
	reports, billing := filepath.Join(dir, prefix+"reports"), filepath.Join(dir, prefix+"billing")
	table := openOrders(t, reports)
	all, _, err := table.Range(t.Context(), kv.Range{Interval: everything})
	check(t, err)
	var got []string
	for _, p := range all.KVs {
		got = append(got, fmt.Sprintf("%s=%s", p.Key, p.Value))
		if _, found, err := table.Get(t.Context(), p.Key); !found { // the key is still in the shard that its route selects
			t.Errorf("get %s: not found, %v", p.Key, err)
		}
	}
	equal(t, got, want...)
	equal(t, pairs(t, connect(t, billing, "billing"), kv.Range{Interval: everything}), "invoice/1=paid")
	ask[kv.PutReply](t, connect(t, billing, "billing/new"), kv.Put{Key: []byte("allowed")})
	_, _, readErr := connect(t, billing, "default").Get(t.Context(), []byte("greeting"))
	_, _, writeErr := table.Put(t.Context(), kv.Put{Key: []byte("forbidden")})
	if !errors.Is(readErr, client.ErrDenied) || !errors.Is(writeErr, client.ErrDenied) {
		t.Errorf("reading another keyspace: %v; writing with a read-only key: %v", readErr, writeErr)
	}
}

// checkCursor resumes a watch that had seen note/1.
func checkCursor(t *testing.T, dir string) {
	cursor, err := os.ReadFile(filepath.Join(dir, "cursor"))
	check(t, err)
	table := openOrders(t, dir)
	_, _, err = table.Put(t.Context(), kv.Put{Key: []byte("note/4")})
	check(t, err)
	var got []string
	for r, err := range table.Watch(t.Context(), kv.Prefix([]byte("note/")), client.TableWatchOptions{Cursor: strings.TrimSpace(string(cursor))}) {
		check(t, err)
		if got = append(got, string(r.Events[0].KV.Key)); got[len(got)-1] == "note/4" {
			break
		}
	}
	equal(t, got, "note/2", "note/3", "note/4")
}

func checkReceipt(t *testing.T, dir string) {
	out := output(t, dir, testcluster.Tagma(t), "receipt", "verify", "receipt.json", "--genesis", "client/genesis.json")
	if !strings.Contains(out, "greeting") || !strings.Contains(out, "three") {
		t.Errorf("the receipt proves:\n%s", out)
	}
}

// sign adds the signatures of the two operators in dir to a proposal.
func sign(t testing.TB, tagma, dir, proposal string) {
	t.Helper()
	for _, operator := range []string{"operator", "operator-1"} {
		output(t, "", tagma, "proposal", "sign", proposal, "--dir", filepath.Join(dir, operator))
	}
}

func noneBusy(s *directory.Snapshot) bool {
	return !slices.ContainsFunc(s.LiveGroups(), (*directory.Group).Busy)
}

// awaitHealth waits until status succeeds, with every replica ok and every group at a version.
func (c *operated) awaitHealth(version int) {
	c.t.Helper()
	awaitStatus(c.t, c.tagma, c.Dir, fmt.Sprint("healthy groups at protocol ", version), func(groups []groupStatus[verdict], code int) bool {
		return code == 0 && !slices.ContainsFunc(groups, func(g groupStatus[verdict]) bool { return g.Protocol != version || fmt.Sprint(g.Replicas) != allOK })
	})
}

func (c *operated) requireNoEvidence() {
	c.t.Helper()
	var list struct{ Evidence []json.RawMessage }
	out := c.run("evidence", "ls", "-w", "json")
	if check(c.t, json.Unmarshal([]byte(out), &list)); len(list.Evidence) > 0 {
		c.t.Errorf("a node is accused: %s", out)
	}
}
