package packed

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/shape"
)

// Gatherer reads the tree of a trusted root from wire encodings that are not trusted. Unlike a
// Fetch it stores nothing, and goes on past a node that no source has.
type Gatherer struct {
	Sources []func(Want) []byte // tried in order
	Row     func(Row)           // gets the rows in ascending order
	Lost    func(Want)          // likewise, the nodes that no source has

	packer packer
}

// Walk reads one tree.
func (g *Gatherer) Walk(root wire.Digest) {
	if root != shape.EmptyRoot {
		g.walk(Want{Digest: root, Level: TopLevel})
	}
}

func (g *Gatherer) walk(w Want) {
	var level uint8
	var entries []entry
	if !slices.ContainsFunc(g.Sources, func(source func(Want) []byte) bool {
		level, entries = decode(source(w))
		return entries != nil && g.packer.pack(level, entries, nil).Digest == w.Digest
	}) {
		g.Lost(w)
		return
	}
	for i, e := range entries {
		if level == 0 {
			g.Row(Row{e.key, e.Digest, e.Rows})
			continue
		}
		child := Want{Digest: e.Digest, Level: level - 1, Lo: w.Lo, hi: w.hi}
		if i > 0 {
			child.Lo = e.key
		}
		if i+1 < len(entries) {
			child.hi = entries[i+1].key
		}
		g.walk(child)
	}
}
