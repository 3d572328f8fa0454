package recovercmd

import (
	"slices"
	"strings"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/internal/tool/governance"
	"github.com/tagma-db/tagma/node"
)

// nameNodes passes on what the flags say about the new nodes.
func (r *NewCluster) nameNodes(to *node.NewCluster) (err error) {
	if to.Nodes, err = parseNodes(r.Members...); err != nil {
		return err
	}
	for _, text := range r.organisations {
		address, name, _ := strings.Cut(text, "=")
		named, err := parseNodes(address)
		if err != nil {
			return err
		}
		at := slices.IndexFunc(to.Nodes, func(n client.GenesisNode) bool { return n.Address == named[0].Address })
		if at < 0 || name == "" {
			return advice.Usage("write HOST:PORT=NAME, with an address that --node names", "--organisation %q does not give a new node an organisation", text)
		}
		to.Nodes[at].Organisation = name
	}
	if to.Eligible, err = parseAddresses(r.eligible); err != nil {
		return err
	}
	if to.Ineligible, err = parseAddresses(r.ineligible); err != nil {
		return err
	}
	to.Pardoned, err = parseAddresses(r.pardoned)
	return err
}

func parseAddresses(texts []string) (addresses []string, _ error) {
	nodes, err := parseNodes(texts...)
	for _, n := range nodes {
		addresses = append(addresses, n.Address)
	}
	return addresses, err
}

func parseNodes(members ...string) ([]client.GenesisNode, error) {
	g, err := founding.Plan("", false, members)
	if err != nil {
		return nil, err
	}
	return g.Nodes, nil
}

// exposureWarnings names the zones, organisations and hosts on which a created cluster depends more than the old one.
func (r *NewCluster) exposureWarnings(s *node.Salvaged) (notes []string) {
	if s.Created == nil { // the summary of a proposal has them
		return nil
	}
	impact, err := governance.PlacementImpact(s.Created, r.Operator, s.Genesis)
	if err != nil {
		return []string{"warning: the placement could not be compared with the old cluster's; run `tagma doctor` once the new one runs: " + err.Error()}
	}
	for _, text := range impact.Warnings {
		notes = append(notes, "warning: "+text)
	}
	return notes
}
