//go:build unix

package repairtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestLossIsAcceptedByProposal(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := loadedOn(t, 1, generate(t, 20, 40))
	want := c.records(c.Dir, "default")
	c.Kill(0)
	from, _, _ := c.damagedCopy(0, rowsOf("default", "\x01\x02"+keyOf(7)))
	dir, proposal, operator := filepath.Join(t.TempDir(), "new"), filepath.Join(t.TempDir(), "recover.txt"), filepath.Join(c.Dir, "operator")
	command := []string{"recover", "quorum", "--from", from, "--dir", dir}
	report := c.cli.Output(append(command, "--accept-damage", "--operator", operator, "--spare-keys", "--propose", proposal)...)
	c.cli.Output("proposal", "sign", proposal, "--dir", operator)
	c.cli.Expect(1, "--accept-damage", append(command, "--proposal", proposal)...)
	other, _, _ := c.damagedCopy(0, rowsOf("default", "\x01\x02"+keyOf(8)))
	if r := c.cli.Run("recover", "quorum", "--from", other, "--dir", dir, "--accept-damage", "--proposal", proposal); r.Err() == nil {
		t.Fatalf("the proposal has approved another loss: %s", r.Text())
	}
	c.cli.Output(append(command, "--accept-damage", "--proposal", proposal)...)
	defer c.serve(dir).Kill(0)
	if lost := requireAllBut(t, report, "default", c.records(dir, "default"), want); !slices.Equal(lost, []string{keyOf(7)}) {
		t.Errorf("the proposal gives up %q", lost)
	}
}

// The only store is from before the change. The other members contribute their logs.
func TestLossBeforeAMembershipChange(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := loaded(t, generate(t, 20, 40))
	c.Stop(0)
	old, _, _ := c.damagedCopy(0, rowsOf("default", "\x01\x02"+keyOf(7)))
	c.Start(0, c.binary)
	c.awaitHealth()
	c.cli.Output("put", keyOf(1), "before the change")
	c.Kill(3)
	c.cli.Output("node", "replace", "3", "--force")
	testcluster.Until(t, "the next epoch", func() bool { return strings.Contains(c.Node(0).Log(), "membership changed") })
	c.cli.Output("put", keyOf(2), "after the change")
	want := c.records(c.Dir, "default")
	c.Kill(0, 1, 2)
	dir := filepath.Join(t.TempDir(), "new")
	command := []string{"recover", "quorum", "--accept-damage", "--operator", filepath.Join(c.Dir, "operator"), "--spare-keys", "--dir", dir, "--yes"}
	for id := range 3 {
		c.replaceStore(id, old)
		command = append(command, "--from", c.NodeDir(id))
	}
	report := c.cli.Output(command...)
	defer c.serve(dir).Kill(0, 1, 2, 3)
	if lost := requireAllBut(t, report, "default", c.records(dir, "default"), want); !slices.Equal(lost, []string{keyOf(7)}) {
		t.Errorf("the recovery gives up %q:\n%s", lost, report)
	}
}

func (c *cluster) replaceStore(id int, from string) {
	rows := filepath.Join(c.NodeDir(id), "rows")
	check(c.t, os.RemoveAll(rows))
	check(c.t, exec.Command("cp", "-rp", filepath.Join(from, "rows"), rows).Run())
}

func TestLossThatATransactionHasSpreadIsRefused(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := loadedOn(t, 1, generate(t, 1, 40))
	c.cli.Output("table", "create", "orders", "--shards", "2")
	c.cli.Output("put", "--table", "orders", "guard", "1")
	c.flush(1)
	writes := ""
	for i := range 32 { // some are in the other shard
		writes += "put " + keyOf(i) + " 1\n"
	}
	c.cli.Stdin("value(\"guard\") = \"1\"\n\n"+writes+"\n\n").Output("txn", "--table", "orders")
	c.Kill(0)
	from, _, _ := c.damagedCopy(0, func(key []byte, _ int) bool { return strings.HasPrefix(string(key[33:]), "\x01\x02guard") })
	dir := filepath.Join(t.TempDir(), "new")
	c.cli.Expect(1, "on which a transaction across keyspaces may have depended",
		"recover", "quorum", "--accept-damage", "--from", from, "--operator", filepath.Join(c.Dir, "operator"), "--dir", dir, "--yes")
	if _, err := os.Stat(dir); err == nil {
		t.Error("the refused recovery has created a cluster")
	}
}
