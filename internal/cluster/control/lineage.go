package control

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// Bounds of a Lineage.
const (
	MaxLineageFiles = 16
	MaxLineageBytes = wire.MaxFrame - 4<<10
)

// AnyCluster takes the place of the cluster ID in the frames of GetLineage and Lineage,
// because the client does not know which cluster the node belongs to.
var AnyCluster wire.Digest

// GetLineage asks any node for its Lineage. Builds that support only protocol 2 drop it.
type GetLineage struct{}

// Tag implements Message.
func (*GetLineage) Tag() uint8 { return 100 }

// Code implements codec.Value.
func (*GetLineage) Code(*codec.Coder) {}

// Lineage has the genesis of a restored or recovered cluster, and then those of its
// predecessors. It is empty for a cluster that began empty.
type Lineage struct{ Files [][]byte }

// Tag implements Message.
func (*Lineage) Tag() uint8 { return 101 }

// Code implements codec.Value.
func (m *Lineage) Code(c *codec.Coder) {
	codec.List(c, &m.Files, MaxLineageFiles, func(text *[]byte, c *codec.Coder) { c.Bytes(text, MaxLineageBytes) })
}
