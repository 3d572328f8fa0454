package datadir

import (
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// Served reports whether a genesis or a verified directory shows a protocol version that nodes serve.
// FORMAT cannot show that, because it is raised before an upgrade is in force.
func Served(g *client.Genesis, s *directory.Snapshot) bool {
	return max(g.Protocol, s.Protocol()) >= protocol.OldestServed
}
