package founding

import (
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/quorum"
)

// ClusterID is the identity of a genesis in hexadecimal digits.
func ClusterID(g *client.Genesis) string {
	id := g.ID()
	return hex.EncodeToString(id[:])
}

// GroupSize returns the size of a genesis' groups.
func GroupSize(g *client.Genesis) quorum.Size {
	if len(g.Groups) > 0 {
		return quorum.Size(len(g.Groups[0].Nodes))
	}
	return quorum.Size(len(g.Nodes))
}

// DescribeTolerance says how many faulty nodes a genesis tolerates.
func DescribeTolerance(g *client.Genesis) string {
	n := GroupSize(g)
	if len(g.Groups) > 1 {
		return fmt.Sprintf("%d groups of %d, each tolerating %d faulty", len(g.Groups), n, n.F())
	}
	return fmt.Sprintf("tolerating %d faulty", n.F())
}

// Describe lists whom a genesis trusts, for a founder to review.
func Describe(g *client.Genesis) (string, error) {
	f, err := files.Founding(g)
	if err != nil {
		return "", err
	}
	var text strings.Builder
	fmt.Fprintf(&text, "cluster %q: %d nodes, %s; commands need %d of %d operators\n", g.Name, len(g.Nodes), DescribeTolerance(g), f.Threshold, len(f.Operators))
	for id, n := range f.Nodes {
		fmt.Fprintf(&text, "  %s  node %d at %s, organisation %q, zone %q\n", n.Key, id, n.Address, n.Organisation, n.Zone)
	}
	for _, o := range f.Operators {
		fmt.Fprintf(&text, "  %s  operator %q\n", o.Key, o.Name)
	}
	for _, c := range f.Policy.Clients {
		fmt.Fprintf(&text, "  %s  client %q: %s", c.Key, c.Name, strings.Join(c.Rights.Names(), ", "))
		if len(c.Keyspaces) > 0 {
			fmt.Fprintf(&text, " in the keyspaces %q", c.Keyspaces)
		}
		text.WriteString("\n")
	}
	for _, name := range slices.Sorted(maps.Keys(g.Settings)) {
		fmt.Fprintf(&text, "  %s = %s\n", name, g.Settings[name])
	}
	if g.Demo {
		text.WriteString("WARNING: this is a demo cluster, whose nodes may be told to misbehave\n")
	}
	return text.String() + concentrationWarning(f) + "cluster ID " + ClusterID(g) + "\n", nil
}

// DescribeSuccession says what a restored or recovered cluster means for applications.
func DescribeSuccession(s *node.Salvaged) string {
	switch {
	case s.Created.Recovered.Rehearsal:
		return "this is a rehearsal, so no client of the old cluster follows to it"
	case s.KeptKeys == 0:
		return "no client key of the old cluster is kept, so applications need new client directories"
	}
	return fmt.Sprintf("applications with the %d kept client keys follow to the new cluster; check with `tagma client ls` that none was revoked later\n"+
		"if this is only a test or a copy, delete it and repeat the command with --rehearsal, or it may capture applications during an outage", s.KeptKeys)
}

// concentrationWarning names an organisation that could break a group on its own.
func concentrationWarning(f *directory.Founding) string {
	for _, g := range f.Groups {
		seats, tolerated := map[string]int{}, quorum.Size(len(g.Nodes)).F()
		for _, id := range g.Nodes {
			name := f.Nodes[id].Organisation
			if seats[name]++; name != "" && seats[name] > tolerated {
				return fmt.Sprintf("WARNING: organisation %q runs more replicas of group %d than the %d that may be faulty\n", name, g.ID, tolerated)
			}
		}
	}
	return ""
}
