package directorytest

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Convicted returns a directory after a node has been convicted of a lie in a group. The record has no proof.
func Convicted(s *directory.Snapshot, node int, charge message.Charge, group uint64) *directory.Snapshot {
	d, n := directory.Edit(s.Store(), 1), s.Node(node)
	d.AddConviction(&directory.Conviction{Offence: directory.Offence{Node: node, Key: n.Key, Charge: charge, Group: group}, Address: n.Address, Proof: wire.Digest(n.Key)})
	_, rows := d.Commit()
	return s.With(s.Version+1, rows)
}
