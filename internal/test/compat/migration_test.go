package compat

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// attachAtOwnPorts returns an unpacked cluster, with no node running.
//
// Clients find a cluster, and its successor, only at the addresses that they know. So the nodes keep their ports, which lie outside
// the ranges of testport, of demos and of ephemeral ports.
func attachAtOwnPorts(t *testing.T, dir string) *testcluster.Processes {
	testport.TakeTurn(t, genesisOf(dir).Nodes[0].Address)
	return testcluster.Attach(t, dir)
}

func genesisOf(cluster string) *client.Genesis {
	return must(client.ReadGenesis(filepath.Join(cluster, "node-0", client.GenesisFile)))
}

func nodeDirs(cluster string) []string { return must(filepath.Glob(filepath.Join(cluster, "node-*"))) }

// startAll runs the nodes with this build, and returns once each of them serves.
func startAll(t *testing.T, nodes *testcluster.Processes) *operated {
	nodes.StartAll(testcluster.Tagma(t))
	c := operate(t, nodes)
	c.awaitNodes(c.tagma)
	return c
}

// awaitNodes waits until every replica answers. The cluster may have a liar, or an old version.
func (c *operated) awaitNodes(tagma string) {
	c.t.Helper()
	awaitStatus(c.t, tagma, c.Dir, "an answer of every replica", func(groups []groupStatus[verdict], _ int) bool {
		return !slices.ContainsFunc(groups, func(g groupStatus[verdict]) bool {
			return slices.ContainsFunc(g.Replicas, func(r verdict) bool { return r.Verdict != "ok" && r.Verdict != "lying" })
		})
	})
}

// migrated returns the running cluster into which a fixture was migrated.
func migrated(t *testing.T, f Fixture) *operated {
	nodes := attachAtOwnPorts(t, Unpack(t, f))
	migrate(t, testcluster.Tagma(t), nodes)
	return startAll(t, nodes)
}

// migrate runs a program's `migrate`, which must not change the nodes' directories, and then puts the new ones in their place.
// It returns what the command has printed.
func migrate(t *testing.T, program string, nodes *testcluster.Processes) (report string) {
	t.Helper()
	cli, old := testcluster.NewCLI(t, program).In(nodes.Dir), nodeDirs(nodes.Dir)
	args, before := []string{"migrate", "--dir", "migrated"}, fileDigests(t, old...)
	for _, dir := range old {
		args = append(args, "--from", dir)
	}
	g := genesisOf(nodes.Dir)
	switch {
	case len(g.Operators) == 0:
		cli.Expect(1, "--new-operator", args...)
		report = cli.Expect(0, "", append(args, "--new-operator")...)
	case g.Threshold > 1:
		cli.Output(append(args, "--operator", "operator", "--propose", "migration")...)
		sign(t, program, nodes.Dir, filepath.Join(nodes.Dir, "migration"))
		report = cli.Expect(0, "", append(args, "--proposal", "migration")...)
	default:
		report = cli.Expect(0, "", append(args, "--operator", "operator")...)
	}
	if !maps.Equal(fileDigests(t, old...), before) {
		t.Fatal("the migration has changed its input")
	}
	replaceNodeDirs(t, nodes.Dir, filepath.Join(nodes.Dir, "migrated"))
	return report
}

// replaceNodeDirs moves the nodes' directories of a successor to those of the cluster. It must have the same number of nodes.
// Clients and operators follow by themselves. If there was no operator, the client gets what `migrate --new-operator` says it needs.
func replaceNodeDirs(t *testing.T, cluster, successor string) {
	t.Helper()
	if from, to := filepath.Join(cluster, "operator"), filepath.Join(cluster, "client"); len(genesisOf(cluster).Operators) == 0 {
		check(t, os.Rename(filepath.Join(successor, "operator"), from))
		check(t, os.WriteFile(filepath.Join(to, client.GenesisFile), must(os.ReadFile(filepath.Join(from, client.GenesisFile))), 0o600))
		check(t, os.CopyFS(filepath.Join(to, files.PredecessorsDir), os.DirFS(filepath.Join(from, files.PredecessorsDir))))
	}
	if got, want := len(nodeDirs(successor)), len(nodeDirs(cluster)); got != want {
		t.Fatalf("the new cluster has %d nodes, and the old one %d", got, want)
	}
	for _, dir := range nodeDirs(cluster) {
		check(t, os.RemoveAll(dir))
		check(t, os.Rename(filepath.Join(successor, filepath.Base(dir)), dir))
	}
}

// The release must open what this build has migrated, and its clients must follow from the old genesis.
func TestReleaseServesAMigratedCluster(t *testing.T) {
	released := NewestRelease.Binary(t)
	t.Parallel()
	nodes := attachAtOwnPorts(t, Unpack(t, Protocol7))
	migrate(t, testcluster.Tagma(t), nodes)
	nodes.StartAll(released)
	testcluster.NewCLI(t, released).Expect(0, "two", "get", "motd", "--dir", nodes.Dir, "--timeout", "1m")
	storedAs(Protocol7).requireInventory(operate(t, nodes))
}

// TestUpgradeOfFixturesWithTheRelease takes the way that needs no migration: the release upgrades the cluster, which this build then serves.
func TestUpgradeOfFixturesWithTheRelease(t *testing.T) {
	released := NewestRelease.Binary(t)
	t.Parallel()
	for _, f := range []Fixture{Killed, UnfinishedKilled, Release8Upgrading} {
		t.Run(string(f), func(t *testing.T) {
			nodes, cli := attachAtOwnPorts(t, Unpack(t, f)), testcluster.NewCLI(t, released)
			nodes.StartAll(released)
			cli.Output("status", "--wait", "--dir", nodes.Dir, "--timeout", "1m")
			if f != Release8Upgrading { // whose upgrade finishes by itself
				requireWayForward(t, nodes.Dir)
			}
			cli.Output("upgrade", "--yes", "--dir", nodes.Dir, "--timeout", "1m")
			awaitVersion(released, operate(t, nodes), protocol.OldestServed)
			for id := range nodeDirs(nodes.Dir) {
				nodes.Stop(id)
			}
			c, stored := startAll(t, nodes), storedAs(f)
			stored.requireInventory(c)
			stored.check(c)
		})
	}
}

// requireWayForward runs commands of this build against a cluster that the release serves at an old version.
func requireWayForward(t *testing.T, dir string) {
	cli := testcluster.NewCLI(t, testcluster.Tagma(t))
	for _, line := range []string{"status", "status --wait", "upgrade", "upgrade --yes", "put key value", "gateway --listen 127.0.0.1:0"} {
		cli.Expect(1, "run v0.8's `tagma upgrade --yes", append(strings.Fields(line), "--dir", dir, "--timeout", "1m")...)
	}
}

// TestOldDirectoriesAreRefused starts a node of each old cluster, and runs the command that some of them print.
func TestOldDirectoriesAreRefused(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	tagma := testcluster.Tagma(t)
	for _, s := range storedClusters {
		if s.protocol >= protocol.OldestServed || s.fixture == Interrupted && s.dir != "switching" {
			continue
		}
		t.Run(s.name(), func(t *testing.T) {
			nodes := attachAtOwnPorts(t, filepath.Join(Unpack(t, s.fixture), s.dir))
			dirs := nodeDirs(nodes.Dir)
			advice := refusedUntouched(t, "tagma migrate", tagma, dirs[len(dirs)-1])
			if s.fixture == Replaced || s.fixture == NoOperator1 {
				runPrintedMigration(t, nodes.Dir, advice)
				s.requireInventory(startAll(t, nodes))
			}
		})
	}
}

// runPrintedMigration gives the command in a node's refusal to a shell.
func runPrintedMigration(t *testing.T, cluster, advice string) {
	command := regexp.MustCompile("tagma migrate [^`\n]*").FindString(advice)
	words := strings.Fields(command)
	at := slices.Index(words, "--dir")
	if at < 0 {
		t.Fatalf("the node prints no complete command: %s", advice)
	}
	path := fmt.Sprintf("PATH=%s:%s", filepath.Dir(testcluster.Tagma(t)), os.Getenv("PATH"))
	testcluster.NewCLI(t, "sh", path).In(t.TempDir()).Expect(0, "", "-c", command)
	replaceNodeDirs(t, cluster, words[at+1])
}
