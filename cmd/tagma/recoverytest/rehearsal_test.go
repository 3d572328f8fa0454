//go:build unix

package recoverytest

import (
	"os"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
)

func TestRehearsedRebuildAdvisesNothingAgainstTheRealCluster(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 4, func(*client.Genesis) {})
	c.stop("old/node-2") // so that all others take part in the write
	c.tagma("put greeting hello")
	const rebuild = "recover quorum --from old/node-1 --from old/node-3 "
	c.exits(1, "one node stopped at a time", rebuild+"--rehearsal")
	c.exits(1, "stop all nodes first", rebuild)
	c.stop("old/node-*")
	c.exits(1, "start them, and replace", rebuild+"--from old/node-0")
	c.exits(1, "give fewer directories", rebuild+"--from old/node-0 --rehearsal")

	var output strings.Builder
	for _, flags := range []string{"", "-w json", "--dir direct --yes", "--dir approved --propose rehearsal.txt"} {
		output.WriteString(c.exits(0, "real cluster's addresses", rebuild+"--rehearsal "+flags))
	}
	c.tagma("proposal sign rehearsal.txt --dir old/operator")
	installed := c.exits(0, "real cluster's addresses", rebuild+"--dir approved --proposal rehearsal.txt")
	if !strings.Contains(installed, "follows to it; use the new client directories") {
		t.Errorf("the installed proposal is not described as a rehearsal with new keys:\n%s", installed)
	}
	output.WriteString(installed)
	for _, advice := range []string{"never start the old", "surviving hosts", "every acknowledged write"} {
		if strings.Contains(output.String(), advice) {
			t.Errorf("a rehearsal says %q:\n%s", advice, &output)
		}
	}
	c.exits(0, "never start the old nodes again", rebuild+"--dir new --yes")
}

func TestRehearsalFromPartsSaysHowToUseTheOldClientKeys(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 4, func(*client.Genesis) {})
	c.tagma("put greeting hello")
	c.tagma("backup monday")
	c.tagma("keygen node acme/node --address " + testport.Address(t))
	c.tagma("restore monday --rehearsal --part acme/node --propose rehearsal.txt")
	c.tagma("proposal sign rehearsal.txt --dir old/operator")
	c.exits(0, "it admits their keys", "restore monday --proposal rehearsal.txt --dir acme/node")
	c.start("acme/node")
	c.tagma("put greeting changed")

	c.check(os.Mkdir(c.path("trial"), 0o700))
	c.check(os.Link(c.path("old/client/key.pem"), c.path("trial/key.pem")))
	c.check(os.Link(c.path("acme/node/genesis.json"), c.path("trial/genesis.json")))
	c.exits(0, "hello", "get greeting --dir trial")
	c.exits(0, "changed", "get greeting")
}
