package clitest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// TestOneForwardedPortServesEveryCommand has nobody listen at the registered addresses. The nodes
// know each other's real ones, and the commands know only that of node 0.
func TestOneForwardedPortServesEveryCommand(t *testing.T) {
	testenv.LongTier(t)
	t.Parallel()
	binary, root := testcluster.Tagma(t), t.TempDir()
	var actual []string
	for id := range 4 {
		actual = append(actual, fmt.Sprintf("--address=%d=%s", id, testport.Address(t)))
	}
	cli := testcluster.NewCLI(t, binary, "TAGMA_DIR=c", "TAGMA_TIMEOUT=1m", "TAGMA_VIA="+strings.TrimPrefix(actual[0], "--address=")).In(root)
	c := &cluster{testcluster.Attach(t, filepath.Join(root, "c")), t, binary, cli}
	cli.Init("c", 4)
	c.StartAll(binary, actual...)
	c.eventually(0, "", "status")
	for _, step := range [][2]string{
		{"put key value", "OK"},
		{"upgrade", "version 9"},
		{"client add --out archiver --rights backup", "archiver"},
		{"backup series --incremental --dir archiver", "series"},
		{"backup full", "full"},
		{"restore full --keyspace default --as copy", "copy"},
		{"get key --keyspace copy", "value"},
		{"keyspace ls", "copy"},
		{"keyspace delete copy --yes", "copy"},
		{"table create orders", "orders"},
		{"table ls", "orders"},
		{"snapshot save default.db", "default.db"},
		{"defrag", ""},
		{"config ls", "copy-rate"},
		{"operator ls", ""},
		{"group ls", ""},
		{"evidence ls", ""},
		{"events", "archiver"},
		{"client revoke archiver", "archiver"},
		{"node set 1 --capacity 2", ""},
		{"debug zip debug.zip", "debug.zip"},
	} {
		c.expect(0, step[1], step[0])
	}
	c.expect(4, "4 of 4 nodes answer", "doctor") // its problem is that all share one host
	c.expect(0, "c/node-4", "node add --out c/node-4 --address "+testport.Address(t))
	c.Start(4, binary, actual...)
	c.eventually(0, "", "status")
	c.Stop(2)
	c.eventually(4, "cannot connect to it either", "status")
	c.expect(0, "replacement", "node replace 2 --out replacement")
	c.StartCommand(2, cli.Command(append([]string{"start", "replacement"}, actual...)...))
	c.eventually(0, "", "status")
	for _, line := range []string{"node ls", "recover", "node drain 4 --wait", "node remove 4 --wait"} {
		if out := c.expect(0, "", line); strings.Contains(out, "no node answers") {
			t.Errorf("%s has not reached the nodes", line)
		}
	}
}
