//go:build unix

package recoverytest

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testenv"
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
	output.WriteString(c.exits(0, "real cluster's addresses", rebuild+"--dir approved --proposal rehearsal.txt"))
	for _, advice := range []string{"never start the old", "surviving hosts", "every acknowledged write"} {
		if strings.Contains(output.String(), advice) {
			t.Errorf("a rehearsal says %q:\n%s", advice, &output)
		}
	}
	c.exits(0, "never start the old nodes again", rebuild+"--dir new --yes")
}
