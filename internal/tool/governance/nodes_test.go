package governance

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/hostcmd"
)

// checkedSuccessor replaces one of two nodes, of which the second is at the address other.
func checkedSuccessor(other string, id int, n placement.Node) (placement.Node, error) {
	old := []*directory.Node{{}, {ID: 1}}
	old[0].Address, old[0].Zone, old[1].Address = "a:7400", "east", other
	next, err := Successor(&directory.Snapshot{Nodes: old}, id, directory.Identity{Node: n})
	if err != nil {
		return n, err
	}
	return next.Node, admin.CheckAddresses(old, []*directory.Node{{Identity: next}, old[1]}, false)
}

// A slip of the operator's hand makes no member that nobody can reach.
func TestSuccessor(t *testing.T) {
	if n, err := checkedSuccessor("b:7400", 0, placement.Node{}); err != nil || n != (placement.Node{Address: "a:7400", Zone: "east"}) {
		t.Errorf("the same host again: %+v, %v", n, err)
	}
	for name, n := range map[string]placement.Node{
		"a host without a port": {Address: "c"},
		"another's address":     {Address: "b:7400"},
		"a zone of two lines":   {Address: "c:7400", Zone: "west\neast"},
	} {
		if _, err := checkedSuccessor("b:7400", 0, n); err == nil {
			t.Errorf("%s is accepted", name)
		}
	}
	if _, err := checkedSuccessor("b:7400", 2, placement.Node{}); err == nil {
		t.Error("a node that there is not is replaced")
	}
}

// While it is open whether the group takes a key in, nobody is told to delete it.
func TestKeyOfAnOpenChangeIsKept(t *testing.T) {
	for _, outcome := range []client.Outcome{client.OutcomeNotDone, client.OutcomeUnknown} {
		cause, next := advice.Split(notSubmitted([]string{"new"}, &client.Error{Outcome: outcome, Cause: "why"}))
		open := outcome == client.OutcomeUnknown
		if strings.Contains(next, "delete") == open || strings.Contains(cause, "not known") != open {
			t.Errorf("unknown %v: %s; %s", open, cause, next)
		}
	}
}

func TestReplaceRefusesUnreachableAddresses(t *testing.T) {
	for _, c := range []struct {
		other, address string
		ok             bool
	}{
		{"b:7400", "c:7400", true},
		{"b:7400", "0.0.0.0:7400", false},
		{"b:7400", "localhost:7400", false},
		{"127.0.0.1:7401", "localhost:7401", false},
		{"127.0.0.1:7401", "127.0.0.2:7401", true},
	} {
		if _, err := checkedSuccessor(c.other, 0, placement.Node{Address: c.address}); (err == nil) != c.ok {
			t.Errorf("%s next to %s: %v", c.address, c.other, err)
		}
	}
}

func TestStartAdviceQuotesTheDirectory(t *testing.T) {
	for address, want := range map[string]string{
		"127.0.0.1:1": "run `tagma start './-a b/-node 1'`",
		"localhost:1": "run `tagma start './-a b/-node 1'`",
		"db1:1":       "copy './-a b/-node 1' to its host and run `sudo mv -T './-node 1' /var/lib/tagma/node ",
	} {
		if got := StartAdvice(machineid.ID{Kind: machineid.KeyValue}, hostcmd.Node{Dir: "-a b/-node 1", Address: address}); !strings.HasPrefix(got, want) {
			t.Errorf("at %s: got %s, want %s", address, got, want)
		}
	}
}

func TestPrintedStartTouchesOnlyTheNewNode(t *testing.T) {
	c := &Change{Before: &directory.Snapshot{Nodes: []*directory.Node{{}, {ID: 1}, {ID: 2}}}}
	for id, address := range []string{"a:1", "b:1", "b:2"} {
		c.Before.Nodes[id].Address = address
	}
	for _, x := range []struct {
		id           int
		dir, address string
		part         string
		want         bool
	}{
		{-1, "new", "c:1", "rm -r new", true},
		{-1, ".", "c:1", "rm -r", false}, // it has other files
		{0, "new", "a:1", "systemctl stop", true},
		{-1, "new", "a:2", "systemctl stop", false},
		{1, "new", "a:2", "systemctl stop", false},
		{1, "new", "b:1", "systemctl stop tagma-node ", false}, // that may run its neighbour
		{1, "new", "b:1", "systemctl stop tagma-node@1 ", true},
	} {
		if text := c.adviseOnStart(machineid.ID{}, x.id, x.dir, x.address); strings.Contains(text, x.part) != x.want {
			t.Errorf("%+v: %s", x, text)
		}
	}
}

func TestStartOfACustomMachineNamesItsProgram(t *testing.T) {
	custom, remote, local := machineid.ID{Kind: machineid.Custom, Name: "queue"}, []hostcmd.Node{{Dir: "n", Address: "a:1"}}, []hostcmd.Node{{Dir: "n", Address: "localhost:1"}}
	for id, ownProgram := range map[machineid.ID]bool{custom: false, {}: true} { // the nodes may not have said what they run
		if how, commands := StartCommands(id, ownProgram, remote); commands == nil || !strings.Contains(how, "deploy.md#run-your-own-service") {
			t.Errorf("%+v: %s: %q", id, how, commands)
		}
	}
	for _, ownProgram := range []bool{false, true} {
		if _, commands := StartCommands(custom, ownProgram, local); (commands != nil) != ownProgram {
			t.Errorf("own program: %t: %q", ownProgram, commands)
		}
	}
}

func TestNewNodeDisplacesOnlyItsPredecessor(t *testing.T) {
	c := &Change{Before: &directory.Snapshot{}}
	for id, address := range []string{"a:7400", "a:7410", "b:7400"} {
		n := &directory.Node{ID: id}
		n.Address = address
		c.Before.Nodes = append(c.Before.Nodes, n)
	}
	for _, x := range []struct {
		id   int
		want hostcmd.Node
	}{
		{-1, hostcmd.Node{Address: "b:7410", Shares: true}},
		{-1, hostcmd.Node{Address: "c:7400"}},
		{1, hostcmd.Node{Address: "a:7410", Shares: true, Displaces: true}},
		{1, hostcmd.Node{Address: "a:7420", Shares: true}},
		{2, hostcmd.Node{Address: "b:7500", Displaces: true}},
	} {
		if got := c.placeOnHost(x.id, "", x.want.Address); got != x.want {
			t.Errorf("in the place of node %d: got %+v, want %+v", x.id, got, x.want)
		}
	}
}
