//go:build unix

package recoverytest

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// threeZones has two groups of six on seven nodes. Node 6 has no seat, and may not join group 0.
func threeZones(g *client.Genesis) {
	twoGroups(g)
	g.Groups = []files.GenesisGroup{{Nodes: []int{0, 1, 2, 3, 4, 5}, Ranges: g.Groups[0].Ranges}, {ID: 1, Nodes: []int{1, 2, 3, 4, 5, 0}, Ranges: g.Groups[1].Ranges}}
	for id := range g.Nodes {
		g.Nodes[id].Zone, g.Nodes[id].Ineligible = fmt.Sprint("zone-", id%3), id == 6
	}
}

func TestBackupWithoutAZoneRestoresThePlacement(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 7, threeZones)
	x := c.client("old")
	c.tagma("node set 2 --capacity 2")
	c.tagma("node drain 6")
	var silence []net.Listener
	c.stop("old/node-[14]")
	for _, id := range []int{1, 4} { // a connection to this zone is never answered, and never refused
		silent, err := net.Listen("tcp", c.nodes.Genesis.Nodes[id].Address)
		c.check(err)
		silence = append(silence, silent)
	}
	c.check(c.increment(x, inFirst))
	c.check(c.increment(x, inSecond))
	c.tagma("backup saved --dir old/operator")
	old := c.follow("old")()
	c.stop("old/node-[02356]")
	c.check(errors.Join(silence[0].Close(), silence[1].Close()))

	line := "restore saved --operator old/operator --spare-keys --dir new"
	for _, n := range slices.Backward(old.Nodes) {
		line += " --node " + n.Address
	}
	c.exits(1, "only 5 of the 7 nodes are eligible", line+" --ineligible "+old.Nodes[0].Address)
	c.exits(0, "was kept out of group 0", strings.Replace(line, "--dir new", "--dir trusting --propose trusting.txt", 1)+" --ineligible "+old.Nodes[0].Address+" --eligible "+old.Nodes[6].Address)
	c.exits(2, "does not give a new node an organisation", line+" --organisation elsewhere=ash")
	c.exits(0, "numbered in another order", line)
	c.start("new/node-*")
	y := c.client("new")
	c.check(c.increment(y, inFirst))
	c.requireCounter(y, inSecond, 1, 1)
	s := c.follow("new")()
	for _, was := range old.Nodes {
		n := s.Nodes[slices.IndexFunc(s.Nodes, func(n *directory.Node) bool { return n.Address == was.Address })]
		if n.Zone != was.Zone || n.Eligible != was.Eligible || n.Drained() != was.Drained() || len(n.Groups) != len(was.Groups) || s.Capacity(n.ID).Units != old.Capacity(was.ID).Units {
			t.Errorf("%+v has become %+v, with capacity %d", was, n, s.Capacity(n.ID).Units)
		}
	}
}

func TestNodesKeepTheGivenOrder(t *testing.T) {
	c := newCluster(t, 6, twoGroups)
	c.tagma("backup saved")
	c.stop("old/node-*")
	c.tagma("keygen operator owner --name owner")
	c.tagma("keygen client app --name app")
	address := func(id int) string { return fmt.Sprint("127.0.0.", id+1, ":7400") }
	restore, assemble := "restore saved --spare-keys --dir new --operator old/operator", "init --dir assembled --group-size 4 --from owner/public.txt app/public.txt"
	for id, zone := range "aabbccdd" {
		c.tagma(fmt.Sprintf("keygen node part-%d --address %s --zone %c", id, address(id), zone))
		restore += fmt.Sprintf(" --node %s@%c", address(id), zone)
		assemble += fmt.Sprintf(" part-%d/public.txt", id)
	}
	for dir, line := range map[string]string{"new/client": restore, "assembled": assemble} {
		want := map[string]string{"new/client": "warning", "assembled": "the cluster spreads it over the zones"}[dir] // only a restored group has data to copy
		if text := c.exits(0, "", line+" -w json"); !strings.Contains(strings.ToLower(text), want) || !strings.Contains(text, "zone") {
			t.Errorf("%s does not tell of the zones of group 0: %s", line, text)
		}
		for id, n := range c.genesis(dir).Nodes {
			if n.Address != address(id) {
				t.Errorf("in %s, node %d has the address %s", dir, id, n.Address)
			}
		}
	}
}
