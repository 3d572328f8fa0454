package founding

import (
	"encoding/hex"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/node"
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

// DescribeTolerance says how many faulty nodes a genesis tolerates, and how many stopped ones if those are more.
func DescribeTolerance(g *client.Genesis) string {
	n := GroupSize(g)
	text := fmt.Sprintf("tolerating %d faulty", n.F())
	if n.Outages() > n.F() {
		text += fmt.Sprintf(" or %d stopped", n.Outages())
	}
	if len(g.Groups) > 1 {
		return fmt.Sprintf("%d groups of %d, each %s", len(g.Groups), n, text)
	}
	return text
}

// Describe lists whom a genesis trusts, for a founder to review.
func Describe(g *client.Genesis) (string, error) {
	return describe(g, func(auth.PublicKey) string { return "" })
}

// DescribeSuccessor is Describe for a cluster that was restored or recovered into dir. Most clients
// of such a cluster have two keys, so it says which one is kept and where the new one is.
func DescribeSuccessor(dir string, s *node.Salvaged) (string, error) {
	fresh := map[auth.PublicKey]string{}
	for _, name := range s.Installed {
		path := filepath.Join(dir, name)
		if !files.Exists(path, files.KeyFile) { // an operator whose key is in an SSH agent
			continue
		}
		key, err := files.OpenKey(path)
		if err != nil {
			return "", err
		}
		if slices.Contains(s.Created.Clients, key.Public().String()) {
			fresh[key.Public()] = path
		}
	}
	// The owner of a single node does not have the new client directories, and cannot tell the keys apart.
	othersAreKept := len(fresh)+s.KeptKeys == len(s.Created.Clients)
	return describe(s.Created, func(key auth.PublicKey) string {
		if path, isNew := fresh[key]; isNew {
			return " (new key, in " + path + ")"
		} else if othersAreKept {
			return " (kept key)"
		}
		return ""
	})
}

// describe ends the line of each client with what note returns for its key.
func describe(g *client.Genesis, note func(auth.PublicKey) string) (string, error) {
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
		fmt.Fprintf(&text, "  %s  client %q: %s", c.Key, c.Name, strings.Join(c.Summary().Names(), ", "))
		if len(c.Grants) > 0 {
			fmt.Fprintf(&text, ", by the grants %s", strings.Join(c.Places(), ", "))
		}
		if len(c.Keyspaces) > 0 {
			fmt.Fprintf(&text, " in the keyspaces %q", c.Keyspaces)
		}
		text.WriteString(note(c.Key) + "\n")
	}
	for _, name := range slices.Sorted(maps.Keys(g.Settings)) {
		fmt.Fprintf(&text, "  %s = %s\n", name, g.Settings[name])
	}
	if g.Demo {
		text.WriteString("WARNING: this is a demo cluster, whose nodes may be told to misbehave\n")
	}
	return text.String() + organisationAdvice(f) + "cluster ID " + ClusterID(g) + "\n", nil
}

// DescribeSuccession says what a restored or recovered cluster means for applications.
func DescribeSuccession(s *node.Salvaged) string {
	switch {
	case s.Created.Recovered.Rehearsal && s.KeptKeys > 0:
		return "this is a rehearsal, so no client of the old cluster follows to it, but it admits their keys; to use it, put a copy of a client's key.pem and the new genesis.json in a new directory"
	case s.Created.Recovered.Rehearsal:
		return "this is a rehearsal, so no client of the old cluster follows to it; use the new client directories"
	case s.KeptKeys == 0:
		return "no client key of the old cluster is kept, so applications need new client directories"
	}
	text := fmt.Sprintf("applications with the %d kept client keys follow to the new cluster; revoke any of those keys that should no longer have access\n", s.KeptKeys)
	if len(s.Created.Clients) > s.KeptKeys {
		text += "the new client keys are spares, for applications that have lost their directories; once the cluster runs, `tagma client ls` prints the commands that revoke those which you do not need\n"
	}
	return text + "if this is only a test or a copy, delete it and repeat the command with --rehearsal, or it may capture applications during an outage"
}

// OrganisationAdvice returns the lines that say what the organisations of a genesis are not protected against.
func OrganisationAdvice(g *client.Genesis) (string, error) {
	f, err := files.Founding(g)
	if err != nil {
		return "", err
	}
	return organisationAdvice(f), nil
}

func organisationAdvice(f *directory.Founding) string {
	names := map[string]bool{}
	for _, n := range f.Nodes {
		names[n.Organisation] = true
	}
	if advice := health.OrganisationAdvice(len(names)); advice != "" && !names[""] {
		return concentrationWarning(f) + "note: " + advice + "\n"
	}
	return concentrationWarning(f)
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

// Addresses returns those of a genesis' nodes.
func Addresses(g *client.Genesis) (addresses []string) {
	for _, n := range g.Nodes {
		addresses = append(addresses, n.Address)
	}
	return addresses
}

// SizeAdvice says what it means that a new cluster is one group, if its nodes would suffice for two. Otherwise it returns "".
func SizeAdvice(g *client.Genesis) string {
	const usualSize = 4
	n := GroupSize(g)
	if len(g.Groups) > 1 || n < 2*usualSize || g.Recovered != nil {
		return ""
	}
	return fmt.Sprintf("NOTE: all %d nodes form one group, so each stores all data and executes every write. The cluster holds no more than one node does, "+
		"and writes cost more than in small groups. To spread the data and the load, create it with --group-size: "+
		"a group of 4 tolerates one faulty node, and a group of 7 two.", n)
}
