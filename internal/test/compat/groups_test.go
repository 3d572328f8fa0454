package compat

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/kv"
)

// checkMigratedGroups is for GroupsClean and GroupsKilled. Their signed proposal names the old cluster.
func checkMigratedGroups(c *operated) {
	commandFails(c.t, "cluster", c.tagma, "proposal", "submit", filepath.Join(c.Dir, "proposal"), "--dir", c.Dir, "--timeout", "1m")
	checkGroups(c)
}

func checkRelease8Groups(c *operated) {
	c.run("proposal", "submit", filepath.Join(c.Dir, "proposal"))
	c.await("the proposed setting", func(s *directory.Snapshot) bool { return s.Policy.Settings.TxnOps == 200 })
	checkGroups(c)
	gateway := c.dynamoGateway(c.tagma, "client")
	checkStoredStream(gateway, c.Dir)
	checkOrders(gateway)
}

// checkGroups checks all that a fixture with groups holds, wherever its move has left the keyspace.
func checkGroups(c *operated) {
	checkGroupContents(c.t, c.Dir, "")
	checkCursor(c.t, c.Dir)
	checkHealthyContents(c)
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

// sign adds the signatures of the two operators in dir to a proposal.
func sign(t testing.TB, tagma, dir, proposal string) {
	t.Helper()
	for _, operator := range []string{"operator", "operator-1"} {
		output(t, "", tagma, "proposal", "sign", proposal, "--dir", filepath.Join(dir, operator))
	}
}

// govern runs an operator command at threshold 2.
func (c *operated) govern(args ...string) {
	c.t.Helper()
	proposal := filepath.Join(c.t.TempDir(), "proposal")
	c.run(append(args, "--propose", proposal)...)
	sign(c.t, c.tagma, c.Dir, proposal)
	c.run("proposal", "submit", proposal)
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
