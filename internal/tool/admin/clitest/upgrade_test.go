package clitest

import (
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/governance"
)

// atPreviousProtocol starts four nodes, whose operators must all sign.
func atPreviousProtocol(t *testing.T, operators int) *cluster {
	g := testcluster.PreviousGenesis(4)
	g.Operators, g.Threshold = make([]string, operators), operators
	binary, dir := testcluster.Tagma(t), testcluster.Create(t, g).Dir
	cli := testcluster.NewCLI(t, binary, "TAGMA_DIR="+dir, "TAGMA_TIMEOUT=1m").In(filepath.Dir(dir))
	c := &cluster{testcluster.Attach(t, dir), t, binary, cli}
	c.StartAll(binary)
	c.eventually(0, "OK", "put key value")
	c.expect(0, "", "status --wait")
	return c
}

func (c *cluster) requireProtocol(want int) {
	c.t.Helper()
	if r := decode[governance.UpgradeReport](c, c.cli.Output("upgrade", "-w", "json")); r.Protocol != want || r.Pending != 0 {
		c.t.Fatalf("want protocol %d in force, got %+v", want, r)
	}
}

func TestOneOperatorEnablesTheNewestProtocol(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := atPreviousProtocol(t, 1)
	c.expect(0, "next: enable version 9 with `tagma upgrade", "upgrade")
	c.expect(4, "the cluster runs protocol 8, and its nodes support protocol 9", "doctor")
	c.expect(0, "there is nothing to enable", "upgrade --to 8 --yes")
	c.Stop(3)
	c.expect(1, "node 3 does not answer", "upgrade --yes --timeout 3s")
	c.Start(3, c.binary)
	c.expect(0, "", "status --wait")
	c.requireProtocol(8)

	c.expect(0, "protocol version 9 is in force", "upgrade --yes")
	c.requireProtocol(9)
	c.expect(0, "this binary knows no newer version", "upgrade --yes")
	c.expect(0, "value", "get key")
}

func TestSeveralOperatorsEnableTheNewestProtocol(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := atPreviousProtocol(t, 2)
	c.expect(1, "--propose", "upgrade --yes")
	c.expect(0, "", "upgrade --propose upgrade.txt")
	c.expect(0, "", "proposal sign upgrade.txt --dir cluster/operator")
	c.expect(1, "", "proposal submit upgrade.txt")
	c.requireProtocol(8)

	c.expect(0, "", "proposal sign upgrade.txt --dir cluster/operator-1")
	c.expect(0, "complete", "proposal submit upgrade.txt")
	c.requireProtocol(9)
	c.expect(0, "value", "get key")
}
