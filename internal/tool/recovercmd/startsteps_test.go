package recovercmd

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/pbft"
)

func TestFetchLogsInToNoConvictedHostAndOverwritesNoCopy(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.MkdirAll("shop/node-3/log", 0o700); err != nil {
		t.Fatal(err)
	}
	s := directorytest.Convicted(cluster(8), 2, pbft.ChargeEquivocation, 0)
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
	}
}

func TestRehearsalLeavesTheRealNodesAlone(t *testing.T) {
	ownHosts, oneHost := []string{"a:1", "b:1", "c:1", "d:1"}, []string{"a:1", "a:2", "a:3", "a:4"}
	for _, c := range []struct {
		addresses               []string
		former                  string
		rehearsal, warns, moves bool
	}{
		{addresses: ownHosts, former: "b:1", rehearsal: true, warns: true},
		{addresses: ownHosts, former: "e:1", rehearsal: true},
		{addresses: ownHosts, former: "b:1", moves: true},
		{addresses: oneHost, former: "a:2", rehearsal: true, warns: true},
		{addresses: oneHost, former: "e:1", rehearsal: true},
		{addresses: oneHost, former: "a:2", moves: true},
	} {
		g, err := founding.Plan("shop", false, c.addresses)
		if err != nil {
			t.Fatal(err)
		}
		g.Recovered = &files.Recovered{Rehearsal: c.rehearsal}
		text, err := new(Program).startSteps(t.TempDir(), &node.Salvaged{Created: g, FormerAddresses: []string{c.former}})
		moves := strings.Contains(text, "aside") || strings.Contains(text, "--backup")
		if err != nil || strings.Contains(text, "addresses of the real cluster") != c.warns || moves != c.moves {
			t.Errorf("%+v: %v\n%s", c, err, text)
		}
	}
}
