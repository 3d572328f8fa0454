//go:build unix

package recoverytest

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// printedCommand returns the arguments of the command line that an output suggests.
func (c *cluster) printedCommand(output string) string {
	c.Helper()
	found := regexp.MustCompile(`(?m)^  tagma (.*)$`).FindStringSubmatch(output)
	if found == nil {
		c.Fatalf("no command is printed in:\n%s", output)
	}
	return found[1]
}

// TestPrintedStepsRebuildTheCluster runs nothing but what the previous command has printed.
func TestPrintedStepsRebuildTheCluster(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 4, func(*client.Genesis) {})
	c.tagma("put greeting hello")
	c.exits(0, `keyspace "default" has no tables; name another with --keyspace`, "table ls")
	c.tagma("client add --out billing")
	c.stop("old/node-*")
	c.check(errors.Join(os.RemoveAll(c.path("old/node-0")), os.RemoveAll(c.path("old/node-2"))))

	nodes := c.nodes.Genesis.Nodes
	fates := fmt.Sprintf("node 0 at %s counts as lost\n  node 1 at %s survives; its directory belongs in old/node-1\n", nodes[0].Address, nodes[1].Address)
	dryRun := c.printedCommand(c.exits(0, fates, "recover --timeout 1s"))
	plan := c.exits(0, "--node HOST:PORT", dryRun)
	if made := c.glob("old-recovered/*"); len(made) > 0 || strings.Contains(plan, "warning") {
		t.Fatalf("the dry run %q has created %v, and printed:\n%s", dryRun, made, plan)
	}

	const from, flags = "recover quorum --from old/node-1 --from old/node-3", " --node e --node b --node f --node d --rehearsal"
	if got, want := c.printedCommand(c.exits(0, "dry run", from+flags)), from+flags+" --operator old/operator --dir old-recovered --yes"; got != want {
		t.Errorf("a dry run with flags suggests\n%s\nwant\n%s", got, want)
	}

	output := c.exits(0, "created cluster", c.printedCommand(plan))
	if made := c.glob("old-recovered/client*"); len(made) > 0 || strings.Contains(output, "spare") || strings.Count(output, "(kept key)") != strings.Count(output, `  client "`) {
		t.Fatalf("the printed command has made %v, and printed:\n%s", made, output)
	}
	c.start("old-recovered/node-*")
	if listed := c.exits(0, "billing", "client ls --dir old-recovered"); strings.Count(listed, "billing") != 1 || strings.Contains(listed, "spare") {
		t.Errorf("a client has a second key:\n%s", listed)
	}
	c.exits(0, "hello", "get greeting --dir billing")
}

func TestRestoreWithoutSpareKeys(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 4, func(*client.Genesis) {})
	c.tagma("put greeting hello")
	c.tagma("backup monday")
	c.stop("old/node-*")
	const restore = "restore monday "
	c.exits(0, "(new key, in trial/client)", restore+"--rehearsal --operator old/operator --dir trial")
	c.exits(0, "status --dir alone", restore+"--operator old/operator --dir alone")
	c.tagma(restore + "--operator old/operator --dir scripted --no-spare-keys")
	c.tagma(restore + "--operator old/operator --dir new --propose new.txt")
	c.tagma("proposal sign new.txt --dir old/operator")
	c.exits(0, "the directory of an operator or a client of the old cluster", restore+"--dir new --proposal new.txt")
	if made := append(c.glob("alone/client*"), c.glob("new/client*")...); len(made) > 0 {
		t.Errorf("the restores have made %v", made)
	}
	c.start("new/node-*")
	c.exits(0, "hello", "get greeting")
}

func TestSpareKeysAreListedAndRevoked(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 4, func(*client.Genesis) {})
	c.tagma("put greeting hello")
	c.tagma("client add --out billing")
	c.stop("old/node-*")
	output := c.exits(0, "created cluster", "recover quorum --from old/node-1 --from old/node-3 --spare-keys --dir old-recovered --yes")
	spare := regexp.MustCompile(`(\w+)  client "billing".* \(new key, in old-recovered/client-billing\)`).FindStringSubmatch(output)
	kept := regexp.MustCompile(`client "billing".* \(kept key\)`)
	if spare == nil || !kept.MatchString(output) || strings.Contains(output, "applications use") {
		t.Fatalf("the output does not tell the kept key from the new one:\n%s", output)
	}
	c.start("old-recovered/node-*")
	listed := c.exits(0, "billing:spare", "client ls --dir old-recovered")
	if !regexp.MustCompile(`(?m)^billing:spare .* ` + spare[1]).MatchString(listed) {
		t.Fatalf("another key than %s is listed as the spare:\n%s", spare[1], listed)
	}
	c.exits(1, spare[1][:16], "client revoke billing --propose both.txt --dir old-recovered")
	c.exits(0, "its other key stays valid", c.printedCommand(listed))
	if listed = c.exits(0, "billing", "client ls --dir old-recovered"); strings.Contains(listed, spare[1]) {
		t.Errorf("the first printed command has not revoked the spare of billing:\n%s", listed)
	}
	c.exits(0, "hello", "get greeting --dir billing")
	c.exits(0, "was revoked too", "client revoke client") // with the old operator directory, which follows first
}
