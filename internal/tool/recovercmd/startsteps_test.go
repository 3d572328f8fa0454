package recovercmd

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/node"
)

func TestFetchLogsInToNoConvictedHostAndOverwritesNoCopy(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.MkdirAll("shop/node-3/log", 0o700); err != nil {
		t.Fatal(err)
	}
	s := directorytest.Convicted(cluster(8), 2, message.ChargeEquivocation, 0)
	for _, n := range s.Nodes {
		n.Address = fmt.Sprintf("host%d:7400", n.ID)
	}
	text := (&repair{Program: new(Program)}).fetchSteps(s, survivorDirs{home: "shop"}, []int{1, 2, 3}, "DRY RUN")
	for part, want := range map[string]bool{"ssh host1 ": true, "ssh host2 ": false, "ssh host3 ": true, "Node 2 is convicted": true,
		"move shop/node-1 aside": false, "move shop/node-3 aside": true, " &&\n  DRY RUN": true} {
		if strings.Contains(text, part) != want {
			t.Errorf("the text should have %q: %t\n%s", part, want, text)
		}
	}
	s.Nodes[2].Address = "host1:7401"
	if text := (&repair{Program: new(Program)}).fetchSteps(s, survivorDirs{home: "shop"}, []int{1, 2, 3}, "DRY RUN"); strings.Contains(text, "ssh ") || !strings.Contains(text, "Node 2 is convicted") {
		t.Errorf("with a survivor on the host of the liar:\n%s", text)
	}
}

func TestOnlyARealSuccessorDisplacesOldNodes(t *testing.T) {
	for rehearsal, want := range map[bool]int{false: 2, true: 0} {
		g, err := founding.Plan("shop", false, []string{"a", "b", "c", "d"})
		if err != nil {
			t.Fatal(err)
		}
		g.Recovered = &files.Recovered{Rehearsal: rehearsal}
		text, err := new(Program).startSteps(t.TempDir(), &node.Salvaged{Created: g, FormerAddresses: []string{"b:7400", "c:7401", "d:7400"}})
		if err != nil || strings.Count(text, "scp ") != 4 || strings.Count(text, "systemctl stop") != want || strings.Count(text, "--backup") != want {
			t.Errorf("rehearsal: %t; %v\n%s", rehearsal, err, text)
		}
		g.Nodes[1].Address = "a:7401"
		text, err = new(Program).startSteps(t.TempDir(), &node.Salvaged{Created: g, FormerAddresses: []string{"a:7401"}})
		if err != nil || strings.Contains(text, "stop tagma-node@7401") == rehearsal || strings.Contains(text, "stop tagma-node@7400") {
			t.Errorf("with two nodes on a host, and rehearsal: %t; %v\n%s", rehearsal, err, text)
		}
		g.Nodes[2].Address, g.Nodes[3].Address = "a:7402", "a:7403" // behind one address, the steps are only described
		if text, err := new(Program).startSteps(t.TempDir(), &node.Salvaged{Created: g}); err != nil || strings.Contains(text, "aside") == rehearsal {
			t.Errorf("rehearsal: %t; %v\n%s", rehearsal, err, text)
		}
	}
}
