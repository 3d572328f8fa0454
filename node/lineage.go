package node

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/transport"
)

// lineage returns what shows the clients of earlier clusters that this one has succeeded theirs.
func (f *folder) lineage() *control.Lineage {
	return &control.Lineage{Files: files.ReadLineage(f.Genesis, f.Path).Encode(control.MaxLineageFiles, control.MaxLineageBytes)}
}

// answerLineage answers a frame that names no cluster, if it is a GetLineage.
func (n *Node) answerLineage(link *transport.Link, f *wire.Frame) {
	p, err := control.Decode(control.AnyCluster, f)
	if _, asks := p.Body.(*control.GetLineage); asks && err == nil {
		p.Body = n.lineage
		n.peers.sends.Offer(link, p.Frame(control.AnyCluster).Raw())
	}
}
