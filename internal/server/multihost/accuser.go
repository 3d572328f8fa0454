package multihost

import (
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// accusePause is the longest pause between two transmissions of a short proof.
const accusePause = 5 * second

// accusation is a proof on its way to the members of group 0.
type accusation struct {
	proof   *directory.LieProof
	message control.Accuse
	repeat  backoff
}

// send repeats the message. Each pause also allows for the time that all its copies take.
func (a *accusation) send(e *env) {
	if keepers := e.dir.Epoch.Members; a.repeat.due(&e.clock, accusePause) {
		a.repeat.next += message.Ticks(flow.Transit(len(keepers.Nodes) * len(a.message.Proof)))
		e.out.multicast(keepers, 0, &a.message)
	}
}

// accuser passes the signed evidence of a node's replicas to group 0, until the directory shows a conviction
// or that there can be none. A proof outlasts the replica that found it.
type accuser struct {
	*env

	pending []*accusation // oldest first; at most two for each accused key and group
}

// collectEvidence extends a host.Options.Record, which may be nil, so that the replica hears of signed evidence.
func (n *Node) collectEvidence(r *Replica, record func(*message.Evidence, []wire.Digest)) func(*message.Evidence, []wire.Digest) {
	return func(e *message.Evidence, dropped []wire.Digest) {
		if e.Charge.Signed() {
			r.found = append(r.found, e)
			n.clock.soon()
		}
		if record != nil {
			record(e, dropped)
		}
	}
}

// take turns what a replica has found into accusations.
func (a *accuser) take(r *Replica) {
	for _, e := range r.found {
		p := directory.NewLieProof(e, r.Config)
		if p == nil {
			continue
		}
		f, equivocation := e.Frames[0], e.Charge == message.ChargeEquivocation
		start, known := directory.EpochStart{}, true
		if !equivocation {
			start, known = r.epochStart(f.Epoch)
		}
		if !known { // group 0 would take the proof for a false one, and ignore this node's others
			continue
		}
		at := slices.IndexFunc(a.pending, func(old *accusation) bool {
			x := old.proof.Evidence
			return old.proof.Accused() == p.Accused() && x.Frames[0].Group == f.Group && (x.Charge == message.ChargeEquivocation) == equivocation
		})
		if at >= 0 && a.pending[at].proof.Evidence.Frames[0].Epoch >= f.Epoch {
			continue
		} else if at >= 0 {
			a.pending = slices.Delete(a.pending, at, at+1)
		}
		a.pending = append(a.pending, &accusation{proof: p, message: control.Accuse{Proof: codec.Encode(p), Start: start}})
	}
	r.found = nil
}

// epochStart is zero for the first epoch. It is unknown for one whose closings the replica lacks.
func (r *Replica) epochStart(epoch uint64) (_ directory.EpochStart, known bool) {
	before, chain := r.joined.Origin.Members, r.Host.Closings()
	count := epoch - before.Epoch
	if count == 0 || count > uint64(len(chain)) {
		return directory.EpochStart{}, count == 0
	}
	if count > 1 {
		before, _ = placement.Decode(chain[count-2].Next) // nil if that fails
	}
	return directory.EpochStart{Before: before, Closing: directory.Closings{First: epoch - 1, List: chain[count-1 : count]}}, before != nil
}

// step sends the proofs that can convict now, and drops those that never will.
func (a *accuser) step() {
	a.pending = slices.DeleteFunc(a.pending, func(x *accusation) bool {
		o, err := a.dir.Consider(x.proof)
		if err == nil {
			x.send(a.env)
		} else if g := a.dir.Group(o.Group); errors.Is(err, directory.ErrOtherEpoch) {
			return a.dir.Retired(o.Group) || g != nil && g.Seats.Members.Epoch > x.proof.Evidence.Frames[0].Epoch
		}
		return errors.Is(err, directory.ErrRetiredKey) || errors.Is(err, directory.ErrConvicted)
	})
}

// deposeLiar has a replica leave the view of a primary that is convicted for its seat. With more than f such
// members, as after a bad build, that could go on for ever, so the group then keeps its primary.
func (n *Node) deposeLiar(r *Replica) {
	r.liars = 0
	if n.dir.Removals.Convictions == 0 {
		return
	}
	for seat, key := range r.Config.Members {
		if node := n.dir.NodeOf(key); node != nil && node.Key == key && n.dir.Forfeits(node.ID, r.Group) {
			r.liars.Add(seat)
		}
	}
	if r.liars.Len() > r.Config.Size().F() {
		r.liars = 0
	}
	if r.followsLiar() {
		r.Host.Plane().Depose()
	}
}

// followsLiar reports whether the replica votes in a view whose primary it should depose.
func (r *Replica) followsLiar() bool {
	if r.liars == 0 {
		return false
	}
	primary, voting := r.Host.Plane().Primary()
	return voting && r.liars.Has(primary)
}
