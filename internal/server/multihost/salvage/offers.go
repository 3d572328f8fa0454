package salvage

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// download fetches one survivor's Offer, a chunk at a time.
type download struct {
	node    int
	digest  wire.Digest
	limit   uint64
	raw     []byte // at most limit
	most    int    // of raw so far: starting again is no progress
	problem string // that the survivor has named

	askAt, pause message.Ticks
	done         bool
	offer        *Offer // once it is done; nil if the survivor has sent junk
}

// due reports whether to ask now. The pause doubles until a chunk arrives.
func (d *download) due(now message.Ticks) bool {
	if d.done || now < d.askAt {
		return false
	}
	d.pause = flow.Backoff(d.pause, second/2, 8*second)
	d.askAt = now + d.pause
	return true
}

// take reports whether an answer shows that the survivor is working.
func (d *download) take(m *control.Export) (progress bool) {
	if d.problem = m.Problem; d.done || m.Size == 0 {
		return !d.done && m.Problem == ""
	}
	if m.Size > d.limit {
		d.problem = fmt.Sprintf("it offers %d MiB, and the memory budget of this node allows %d MiB", m.Size>>20, d.limit>>20)
		return false
	}
	if m.Digest != d.digest { // the survivor has restarted with another log
		d.digest, d.raw = m.Digest, nil
	}
	if m.Offset != uint64(len(d.raw)) || uint64(len(m.Bytes)) != min(control.ExportChunk, m.Size-m.Offset) {
		return false
	}
	if d.raw = append(d.raw, m.Bytes...); uint64(len(d.raw)) == m.Size {
		d.done = true
		if offer := new(Offer); sha256.Sum256(d.raw) == d.digest && codec.Decode(d.raw, offer) == nil {
			d.offer = offer
		}
	}
	if progress = len(d.raw) > d.most; progress {
		d.most, d.askAt, d.pause = len(d.raw), 0, 0
	}
	if d.done {
		d.raw = nil
	}
	return progress
}

// signedBy reports whether a node has signed a fence with a key that it has in a condemned group.
func signedBy(fence directory.Signature, node int, g *directory.Group, v auth.Verifier) bool {
	return slices.ContainsFunc([]directory.Seats{g.Seats, g.Orders.Step.Next}, func(s directory.Seats) bool {
		return s.Of(fence.Key) >= 0 && s.Nodes[s.Of(fence.Key)] == node
	}) && v.Verify(fence.Key, directory.FenceStatement(g.ID, g.Successor, g.Origin), fence.Bytes)
}
