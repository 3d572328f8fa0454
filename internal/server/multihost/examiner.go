package multihost

import (
	"bytes"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// This file is how the members of group 0 agree on a proof that a node has lied.
//
// A proof takes effect once f+1 members have verified and stated the same bytes. But a member has one vote for
// each subject, and a liar can make any number of proofs against itself. It could give each member another, and
// no two votes would ever match. So each member "sponsors" one proof at a time:
//
//  1. A member verifies what a node sends it, and queues it, one proof for each offence.
//  2. It sends the first of its queue to the other members, as its sponsor.
//  3. Each member verifies that too, and states it under the subject of the sponsor's seat. A correct sponsor
//     sends all the same proof, so its subject gets f+1 equal votes.
//  4. While a member holds a proof against a node, it does not state that node's key rotation, which needs a quorum.
//
// For example, a liar sends member A the proof p, and B the proof q. Both members state p under A's seat and q
// under B's. The first to be carried convicts, and the members drop the other.
//
// See docs/internals/protocol/convictions.md.

const (
	maxQueuedProofs = 16
	// A node whose proof has failed gets no other verified for a second, and a further second for so many
	// of its bytes. Checking the signatures in those takes about 25 ms.
	failedBytesPerSecond = 64 << 10
)

// examiner is what a member of group 0 has verified against nodes that are not convicted yet.
type examiner struct {
	*env

	queue     []*verifiedProof                  // oldest first; at most maxQueuedProofs
	sponsored map[auth.PublicKey]*verifiedProof // by the member that sponsors it
	paused    map[int]message.Ticks             // by node ID: until when its proofs are ignored
}

type verifiedProof struct {
	accusation
	offence   directory.Offence
	statement control.Statement // without its subject and number
}

// onAccuse reports whether the message was worth its cost. keeper is this node's replica of group 0, or nil.
func (x *examiner) onAccuse(from auth.PublicKey, m *control.Accuse, keeper *Replica) (worth bool) {
	sender := x.dir.Key(from)
	if sender.Role != directory.NodeKey || sender.Retired || x.clock.now < x.paused[sender.Node] {
		return sender.Role == directory.NodeKey // its link may carry votes
	}
	if keeper == nil || m.Sponsored && (x.sponsored[from] != nil || !slices.Contains(keeper.Config.Members, from)) {
		return true
	}
	v, valid := x.verify(m)
	if !valid {
		x.paused[sender.Node] = x.clock.now + second + message.Ticks(len(m.Proof))*second/failedBytesPerSecond
	}
	if v == nil {
		return valid
	}
	if m.Sponsored {
		x.sponsored[from] = v
	}
	if x.hasRoomFor(v.offence) {
		x.queue = append(x.queue, v)
	}
	x.clock.soon()
	return true
}

// verify returns nil for a proof that is not valid, and for one that is of no use now.
func (x *examiner) verify(m *control.Accuse) (_ *verifiedProof, valid bool) {
	p := &directory.LieProof{}
	if codec.Decode(m.Proof, p) != nil {
		return nil, false
	}
	offence, err := x.dir.Consider(p)
	if err != nil || !m.Sponsored && !x.hasRoomFor(offence) {
		return nil, true
	}
	if at := slices.IndexFunc(x.queue, func(v *verifiedProof) bool { return bytes.Equal(v.message.Proof, m.Proof) }); at >= 0 {
		return x.queue[at], true
	}
	if x.dir.Judge(p, offence, &m.Start) != nil {
		return nil, false
	}
	message := control.Accuse{Proof: m.Proof, Sponsored: true}
	if !offence.TakesAllSeats() {
		message.Start = m.Start
	}
	return &verifiedProof{accusation{proof: p, message: message}, offence, control.NewStatement(control.TopicProof, 0, 0, m.Proof)}, true
}

func (x *examiner) hasRoomFor(o directory.Offence) bool {
	return len(x.queue) < maxQueuedProofs && !slices.ContainsFunc(x.queue, func(v *verifiedProof) bool { return v.offence.Covers(o) })
}

// prune drops the proofs that can no longer convict, and all of them if this node has left group 0.
func (x *examiner) prune(keeper *Replica) {
	useless := func(v *verifiedProof) bool {
		_, err := x.dir.Consider(v.proof)
		return err != nil || keeper == nil
	}
	x.queue = slices.DeleteFunc(x.queue, useless)
	maps.DeleteFunc(x.sponsored, func(sponsor auth.PublicKey, v *verifiedProof) bool {
		return useless(v) || !slices.Contains(keeper.Config.Members, sponsor)
	})
	maps.DeleteFunc(x.paused, func(_ int, until message.Ticks) bool { return until <= x.clock.now })
}

// proofs sponsors the first of the queue, and returns the statements on all that are sponsored. Once a long one
// is carried it returns only that, so that it is ordered once. A short one must not hold up the others: a liar can
// complete its votes without the value, and this member, which has voted, does not send that again.
func (x *examiner) proofs(s *group.State, e *group.Env) (all []control.Statement) {
	if len(x.queue) > 0 {
		x.queue[0].send(x.env)
	}
	for seat, member := range e.Epoch.Config.Members {
		if v := x.sponsored[member]; v != nil {
			st := v.statement
			st.ID, st.Number = uint64(seat), x.dir.Removals.Convictions+1
			if len(st.Value) > shortValue && s.Standing(e, &st).Agreed {
				return []control.Statement{st}
			}
			all = append(all, st)
		}
	}
	return all
}

// rotations returns the statements on the waiting rotations of the nodes against which this member holds no proof,
// unless a node would change its host.
func (x *examiner) rotations(s *group.State, e *group.Env) []control.Statement {
	return slices.DeleteFunc(s.Rotations(e), func(st control.Statement) bool {
		accused := slices.ContainsFunc(x.queue, func(v *verifiedProof) bool { return uint64(v.offence.Node) == st.ID })
		return accused || x.dir.MovesHost(int(st.ID), s.WaitingRotation(e, st.ID))
	})
}
