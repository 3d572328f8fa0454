package cluster

import (
	"github.com/tagma-db/tagma/internal/protocol"
)

// require models the FORMAT file.
func (n *node) require(protocol.Upgrade) bool { return true }
