package files

import (
	"path/filepath"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// ReadKnown returns the genesis of a directory, and what else it records about the cluster.
func ReadKnown(dir string) (*Genesis, *directory.Copy, error) {
	c, err := readChecked(filepath.Join(dir, GenesisFile))
	if err != nil {
		return nil, nil, err
	}
	known, err := c.readDirectory(dir)
	return c.genesis, known, err
}

// PreferOperator reports whether to connect with an operator's directory rather than a
// client's. Nodes admit operators from protocol version 2 on. The operator's directory
// is brought up to date first, because it may have been unused while all nodes changed.
func PreferOperator(operator, client string) bool {
	g, own, err := ReadKnown(operator)
	if err != nil {
		return false
	}
	other, known, err := ReadKnown(client)
	if err == nil && followSibling(operator, client, g, other, own.Policy) {
		g, own, err = ReadKnown(operator)
	}
	if err != nil {
		return false
	}
	if other.ID() != g.ID() {
		if _, hasFollowedFirst := siblingSuccession(client, operator, other, g, known.Policy); !hasFollowedFirst {
			return false
		}
	} else if known.Version > own.Version || len(known.Epoch.Chain) > len(own.Epoch.Chain) {
		if known.Redacted { // it would replace the operator's record of the clients
			own.Epoch = own.Epoch.After(0, known.Epoch.Chain)
		} else if own.Load(known.Export()) != nil {
			return false
		}
		if own.Version > 0 && WriteDirectory(operator, own.Export()) != nil || WriteEpochs(operator, own.Epoch.Chain) != nil {
			return false
		}
	}
	key, err := OpenKey(operator)
	return err == nil && (protocol.Has(g.Protocol, protocol.Directory) || own.Version > 0) && own.Head.IsOperator(key.Public())
}

// followSibling moves an operator's directory to the successor that the client's directory beside it
// already belongs to. It would otherwise never connect again, and so would record no revocation.
func followSibling(operator, client string, from, to *Genesis, policy *directory.Policy) bool {
	l, ok := siblingSuccession(operator, client, from, to, policy)
	return ok && Succeed(operator, from, l) == nil
}

// siblingSuccession reports whether a directory beside dir belongs to a cluster to which dir may follow.
func siblingSuccession(dir, sibling string, from, to *Genesis, policy *directory.Policy) (_ Lineage, ok bool) {
	if from.ID() == to.ID() || filepath.Dir(filepath.Clean(dir)) != filepath.Dir(filepath.Clean(sibling)) {
		return nil, false
	}
	l := ReadLineage(to, sibling, dir)
	return l, l.CheckSuccession(from, ReadLineage(from, dir).Clusters(), policy) == nil
}
