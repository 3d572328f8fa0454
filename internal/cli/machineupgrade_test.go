//go:build unix

package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
)

// digits is one release of a machine. A write adds a digit to its row: the version that it ran under.
type digits struct{ oldest, newest int }

var digitsKey = []byte("digits")

func (digits) MachineName() string                     { return "digits" }
func (m digits) MachineVersions() (oldest, newest int) { return m.oldest, m.newest }
func (digits) Version(rows machine.Rows) uint64 {
	stored, _ := rows.Get(digitsKey)
	return uint64(len(stored))
}

func (m digits) Read(rows machine.Rows, call machine.Call) ([]byte, uint64, bool) {
	stored, _ := rows.Get(digitsKey)
	return fmt.Appendf(nil, "%s under %d", stored, call.MachineVersion), m.Version(rows), string(call.Op) == "read"
}

func (m digits) Execute(rows machine.Rows, call machine.Call) []byte {
	if result, _, ok := m.Read(rows, call); ok {
		return result
	}
	stored, _ := rows.Get(digitsKey)
	stored = fmt.Appendf(nil, "%s%d", stored, min(call.MachineVersion, m.newest))
	rows.Set(digitsKey, stored)
	return stored
}

func (digits) Tombstone(machine.Rows) (key, value []byte)      { return nil, nil }
func (digits) RestoreRow(rows machine.Rows, key, value []byte) { rows.Set(key, value) }
func (digits) FinishRestore(machine.Rows, machine.Call)        {}

// digitsCluster runs nodes in this process, and the commands of a program that has every version.
type digitsCluster struct {
	*testcluster.Cluster
	t *testing.T
}

func startDigits(t *testing.T, g *client.Genesis, m digits) digitsCluster {
	return digitsCluster{testcluster.Start(t, g, node.Options{Machine: m}), t}
}

func (c digitsCluster) expect(code int, want string, line ...string) string {
	c.t.Helper()
	return expectOf(c.t, digits{1, 3}, code, want, append(line, "--dir", c.Dir, "--timeout", "1m")...)
}

func (c digitsCluster) install(m digits, ids ...int) {
	for _, id := range ids {
		c.Stop(id)
		c.Start(id, node.Options{Machine: m})
	}
}

func (c digitsCluster) client() *client.Client {
	opened := testcluster.Connect(c.t, client.Options{Dir: c.Dir, Timeout: c.Options.Timeout})
	testcluster.AwaitLinks(c.t, opened, min(4, len(c.Genesis.Nodes))) // one group
	return opened
}

func (c digitsCluster) write(want string) {
	c.t.Helper()
	if got, err := c.client().Do(c.t.Context(), []byte("note")); err != nil || string(got) != want {
		c.t.Fatalf("got %q and %v, want %q", got, err, want)
	}
}

// refuses requires that a stopped node does not start with a release.
func (c digitsCluster) refuses(id int, m digits, want string) {
	c.t.Helper()
	n, err := node.Start(node.Options{Dir: c.NodeDir(id), Machine: m})
	if err == nil {
		n.Stop()
		err = errors.Join(errors.New("it has started"), n.Wait())
	}
	if !errors.Is(err, node.ErrOtherVersion) || !strings.Contains(err.Error(), want) {
		c.t.Fatalf("node %d with %+v: got %v, want %q", id, m, err, want)
	}
}

func (c digitsCluster) backUp() string {
	dir := filepath.Join(c.t.TempDir(), "backup")
	c.expect(exitDone, "", "backup", dir)
	return dir
}

// restore replaces the cluster by one that a release restores from a backup.
func (c *digitsCluster) restore(m digits, backup string) {
	c.StopAll()
	restored := filepath.Join(c.t.TempDir(), "restored")
	expectOf(c.t, m, exitDone, "", "restore", backup, "--operator", filepath.Join(c.Dir, "operator"), "--spare-keys", "--dir", restored)
	c.Dir = restored
	for id := range c.Genesis.Nodes {
		c.Start(id, node.Options{Machine: m})
	}
}

func TestRollingUpgradeOfAMachine(t *testing.T) {
	testenv.FullTier(t)
	c := startDigits(t, testcluster.Genesis(4), digits{1, 1})
	c.write("1")
	c.install(digits{1, 2}, 0, 1)
	c.write("11")
	c.expect(exitFailed, "node 2 supports only machine version 1", "upgrade", "--machine", "2")
	testcluster.Until(t, "a healthy mixed group", func() bool {
		var text strings.Builder
		code := (&app{in: strings.NewReader(""), out: &text, err: &text}).run(t.Context(), []string{"status", "--dir", c.Dir})
		return code == exitDone && strings.Contains(text.String(), "machine version 1 in force\nmachine versions 1 to 2 supported by nodes 0")
	})
	c.install(digits{1, 1}, 1)
	c.write("111")
	c.install(digits{1, 2}, 1, 2, 3)
	c.write("1111")
	c.expect(exitDone, "next: enable machine version 2 with `bin/own upgrade --machine 2 --dir ", "upgrade")
	c.expect(exitFailed, "node 0 supports only machine versions 1 to 2", "upgrade", "--machine", "20")
	c.expect(exitDone, "machine version 2 is in force", "upgrade", "--machine", "2")
	c.write("11112")
	c.expect(exitDone, `"machine_version":2`, "upgrade", "--machine", "2", "-w", "json")
	c.expect(exitFailed, "cannot be lowered", "upgrade", "--machine", "1")
	c.expect(exitDone, "Machine version 2 came into force", "events")

	c.Stop(3)
	c.refuses(3, digits{1, 1}, "needs version 2 of the state machine, and this program has only version 1")
	c.Start(3, node.Options{Machine: digits{1, 2}})
	c.install(digits{1, 3}, 0, 1, 2, 3)
	c.write("111122")
	proposal := filepath.Join(t.TempDir(), "upgrade.txt")
	c.expect(exitDone, "enable version 3 of the state machine", "upgrade", "--machine", "3", "--propose", proposal)
	expectOf(t, nil, exitDone, "", "proposal", "sign", proposal, "--dir", c.Dir)
	c.install(digits{1, 2}, 0)
	c.expect(exitFailed, "node 0 supports only machine versions 1 to 2", "proposal", "submit", proposal)
	c.install(digits{1, 2}, 1) // the refusal has not shut that program out
	c.install(digits{1, 3}, 0, 1)
	c.expect(exitDone, "", "proposal", "submit", proposal)
	c.expect(exitDone, "machine version 3 is in force", "upgrade", "--machine", "3")
	c.write("1111223")
}

func TestBackupsAcrossAMachineUpgrade(t *testing.T) {
	testenv.FullTier(t)
	c := startDigits(t, testcluster.Genesis(1), digits{1, 2})
	c.write("1")
	before := c.backUp()
	c.expect(exitDone, "", "upgrade", "--machine", "2")
	c.write("12")
	after := c.backUp()
	c.expect(exitDone, "", "restore", before, "--keyspace", "default", "--yes")
	c.write("12")

	c.restore(digits{1, 2}, after)
	c.write("122")
	c.expect(exitDone, "there is nothing to enable", "upgrade", "--machine", "2")
	c.restore(digits{1, 1}, before)
	c.write("11")
	c.expect(exitFailed, "the backup has version 2 of the state machine", "restore", after, "--keyspace", "default", "--yes")
	c.restore(digits{3, 3}, before)
	c.write("13")
	c.expect(exitDone, "there is nothing to enable", "upgrade", "--machine", "3")
}

// One survivor of each group is left, and only one of them has seen the switch.
func TestRecoveryFromBothSidesOfAMachineUpgrade(t *testing.T) {
	testenv.LongTier(t)
	const half = directory.Space / 2
	g := testcluster.Genesis(5)
	g.Groups = []files.GenesisGroup{{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Ranges{{Hi: half}}},
		{ID: 1, Nodes: []int{1, 2, 3, 4}, Ranges: directory.Ranges{{Lo: half, Hi: directory.Space}}}}
	c := startDigits(t, g, digits{1, 2})
	c.write("1")
	c.backUp() // it gives both groups a checkpoint
	c.StopAll()
	before := filepath.Join(t.TempDir(), "before")
	if err := errors.Join(os.CopyFS(before, os.DirFS(c.Dir)), os.Chmod(filepath.Join(before, "node-0", "key.pem"), 0o600),
		os.Chmod(filepath.Join(before, "node-4", "key.pem"), 0o600)); err != nil {
		t.Fatal(err)
	}
	for id := range g.Nodes {
		c.Start(id, node.Options{Machine: digits{1, 2}})
	}
	c.expect(exitDone, "", "upgrade", "--machine", "2")
	c.backUp()
	c.StopAll()
	after := c.Dir
	for _, from := range [][2]string{{before, after}, {after, before}} {
		c.Dir = filepath.Join(t.TempDir(), "recovered")
		expectOf(t, digits{1, 2}, exitDone, "", "recover", "quorum", "--from", filepath.Join(from[0], "node-0"), "--from", filepath.Join(from[1], "node-4"),
			"--operator", filepath.Join(after, "operator"), "--spare-keys", "--dir", c.Dir, "--yes")
		for id := range g.Nodes {
			c.Start(id, node.Options{Machine: digits{2, 2}}) // it refuses a group at version 1
		}
		c.write("12")
		c.expect(exitDone, "machine version 2 is in force", "upgrade", "--machine", "2")
		c.StopAll()
	}
}

func TestVerifiedReadRunsUnderTheVersionOfItsProof(t *testing.T) {
	g := testcluster.Genesis(1)
	g.MachineVersion = 2
	c := startDigits(t, g, digits{2, 2})
	c.write("2")
	reader := c.client()
	c.backUp() // it makes a checkpoint
	if got, _, err := reader.ReadVerified(t.Context(), digits{1, 3}, []byte("read"), client.VerifyOptions{ProofOnly: true}); err != nil || string(got) != "2 under 2" {
		t.Errorf("got %q and %v", got, err)
	}
	_, _, err := reader.ReadVerified(t.Context(), digits{1, 1}, []byte("read"), client.VerifyOptions{ProofOnly: true})
	if err == nil || !strings.Contains(err.Error(), "needs version 2") || len(reader.Suspects()) > 0 {
		t.Errorf("an old verifier gets %v, and suspects %v", err, reader.Suspects())
	}
}

func TestFirstMachineVersion(t *testing.T) {
	for flags, want := range map[string]int{"": 3, "--machine 2": 2} {
		dir := filepath.Join(t.TempDir(), "new")
		expectOf(t, digits{2, 3}, exitDone, "", append([]string{"init", "--nodes", "1", "--dir", dir}, strings.Fields(flags)...)...)
		if g, err := files.ReadGenesis(filepath.Join(dir, "node-0", files.GenesisFile)); err != nil || g.MachineVersion != want {
			t.Errorf("with %q: got %+v and %v, want version %d", flags, g, err, want)
		}
	}
	unused := filepath.Join(t.TempDir(), "unused")
	expectOf(t, digits{2, 3}, exitUsage, "has versions 2 to 3", "init", "--nodes", "1", "--dir", unused, "--machine", "1")

	c := digitsCluster{testcluster.Create(t, testcluster.Genesis(1)), t}
	c.refuses(0, digits{2, 3}, "needs version 1")
	format := filepath.Join(c.NodeDir(0), files.FormatFile)
	text, err := os.ReadFile(format)
	if err == nil {
		err = os.WriteFile(format, append(text, "machine 2\n"...), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	c.refuses(0, digits{1, 1}, "needs version 2")
}
