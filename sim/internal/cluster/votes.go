package cluster

import (
	"crypto/sha256"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// votes holds what correct nodes have signed, across their restarts.
type votes struct {
	cast        map[ballot]wire.Digest
	checkpoints map[position]wire.Digest // of any correct member
	views       map[term]uint64          // the highest that it has asked for
}

// term is a node's seat in one epoch.
type term struct {
	seat
	epoch uint64
}

type ballot struct {
	term
	kind      message.Kind
	view, seq uint64
}

type position struct{ group, epoch, seq uint64 }

func newVotes() votes {
	return votes{map[ballot]wire.Digest{}, map[position]wire.Digest{}, map[term]uint64{}}
}

// check requires that a correct node contradicts neither itself nor, on a checkpoint, the others.
func (v votes) check(n *node, f *wire.Frame) {
	b, r := ballot{term: term{seat{n, f.Group}, f.Epoch}, kind: message.Kind(f.Kind)}, wire.NewReader(f.Body)
	var digest wire.Digest
	switch b.kind {
	case message.KindPrePrepare, message.KindPrepare, message.KindCommit:
		b.view, b.seq, digest = r.U64(), r.U64(), r.Digest()
	case message.KindViewChange, message.KindNewView:
		b.view, digest = r.U64(), sha256.Sum256(f.Body)
	case message.KindCheckpoint:
		b.seq, digest = r.U64(), sha256.Sum256(f.Body)
	default:
		return
	}
	cfg := n.replica(f.Group).cfg.At(f.Epoch)
	if cfg == nil || cfg.Epoch != f.Epoch || cfg.Members[f.Author] != n.key {
		return // it passes on the vote of another
	}
	if !v.record(n, b, digest) {
		return
	}
	switch at := (position{f.Group, f.Epoch, b.seq}); b.kind {
	case message.KindCheckpoint:
		other, known := v.checkpoints[at]
		n.w.require(!known || other == digest, "I4: correct nodes disagree on checkpoint %d of group %d", b.seq, f.Group)
		v.checkpoints[at] = digest
	case message.KindViewChange:
		n.w.Coverage["view-change votes"]++
		v.views[b.term] = max(v.views[b.term], b.view)
	case message.KindNewView:
		if b.view >= v.views[b.term] {
			v.checkProposals(n, f)
		}
	case message.KindPrePrepare, message.KindPrepare:
		n.w.require(b.view >= v.views[b.term], "I16: node %d voted in view %d of group %d, which it has left", n.id, b.view, f.Group)
		n.w.tenures.voted(n.w, cfg, f)
	}
}

// checkProposals takes the pre-prepares in a new-view. They count as sent
// now, although their author may show one by itself as evidence after it has left the view.
func (v votes) checkProposals(n *node, newView *wire.Frame) {
	r := wire.NewReader(newView.Body[8:])
	r.Raw(int(r.U16()) * (2 + sha256.Size))
	for range r.U16() {
		f, err := wire.Decode(r.Bytes(wire.MaxFrame))
		n.w.check(err)
		vote := wire.NewReader(f.Body)
		b := ballot{term{seat{n, f.Group}, f.Epoch}, message.KindPrePrepare, vote.U64(), vote.U64()}
		v.record(n, b, vote.Digest())
	}
}

// record requires that a message equals any earlier one of its ballot, and reports whether it is the first.
func (v votes) record(n *node, b ballot, digest wire.Digest) (first bool) {
	old, voted := v.cast[b]
	n.w.require(!voted || old == digest, "I16: node %d sent two different %s messages for view %d and slot %d of group %d", n.id, b.kind, b.view, b.seq, b.group)
	v.cast[b] = digest
	return !voted
}
