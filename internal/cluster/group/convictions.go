package group

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// convictionOpen is State.open for the statements about liars, in group 0.
func (s *State) convictionOpen(e *Env, d *directory.Directory, st *control.Statement) bool {
	switch {
	case !s.has(protocol.Convictions):
		return false
	case st.Topic == control.TopicProof:
		return st.ID < uint64(len(e.Epoch.Config.Members)) && st.Number == d.Removals().Convictions+1
	case st.Topic == control.TopicRemoval:
		return st.ID == 0 && st.Number == d.Removals().Started+1
	}
	request, waiting := readRotation(e, st.ID)
	return waiting && st.Number == request.slot
}

func (s *State) convict(e *Env, d *directory.Directory, value []byte) {
	var p directory.LieProof
	if codec.MustDecode(value, &p); d.Convict(&p) == nil { // else a key has been retired since it was verified
		e.Control.Delete(rotationKey(uint64(d.Key(p.Accused()).Node)))
	}
}

// ReadLieProof answers a control.GetLieProof of a principal that Admits has accepted, and anything else
// with nil. It writes no row. A proof can hold clients' values, so only operators get it.
func (s *State) ReadLieProof(e *Env, principal auth.PublicKey, raw []byte) []byte {
	op, _ := s.decode(e, raw) // nil if it is malformed
	q, ok := op.(*control.GetLieProof)
	if !ok || s.Group != 0 {
		return nil
	}
	if !slices.Contains(s.Policy.Operators, principal) {
		return codec.Encode(&control.LieProofAnswer{Denied: true})
	}
	return codec.Encode(&control.LieProofAnswer{Proof: s.edit(e).ProofOf(q.Conviction)})
}

// rotationRequest is the row of a node's own rotation that waits for the statements of a quorum. A rotation
// voids every proof against the old key that group 0 has yet to order. If the request alone sufficed, a liar
// that is the primary could order it ahead of the proof.
type rotationRequest struct {
	slot     uint64
	rotation []byte // an encoded directory.Rotation
}

func (r *rotationRequest) Code(c *codec.Coder) {
	codec.Numbers(c, &r.slot)
	c.Bytes(&r.rotation, 1<<10)
}

func rotationKey(node uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{rowRotations}, node)
}

func readRotation(e *Env, node uint64) (r rotationRequest, waiting bool) {
	raw, waiting := e.Control.Get(rotationKey(node))
	if waiting {
		codec.MustDecode(raw, &r)
	}
	return r, waiting
}

// rotate carries out a node's own rotation, or from protocol 6 on records the request for it.
func (s *State) rotate(e *Env, d *directory.Directory, r *directory.Rotation) error {
	if !s.has(protocol.Convictions) {
		return d.Rotate(r)
	}
	if err := d.CheckRotation(r); err != nil {
		return err
	}
	node, rotation := uint64(d.Key(r.Old).Node), codec.Encode(r)
	if waiting, _ := readRotation(e, node); !bytes.Equal(waiting.rotation, rotation) {
		e.Control.Set(rotationKey(node), codec.Encode(&rotationRequest{e.Seq, rotation}))
		s.slot.Touched = true
	}
	return nil
}

func (s *State) allowRotation(e *Env, d *directory.Directory, node uint64) {
	r := s.WaitingRotation(e, node)
	e.Control.Delete(rotationKey(node))
	_ = d.Rotate(r) // the node asks again, and then learns what has come in between
}

// WaitingRotation returns what a node has asked for, which must have a statement in Rotations.
func (s *State) WaitingRotation(e *Env, node uint64) *directory.Rotation {
	var r directory.Rotation
	request, _ := readRotation(e, node)
	codec.MustDecode(request.rotation, &r)
	return &r
}

// Rotations returns a statement for each rotation that waits in group 0, ascending by node.
func (s *State) Rotations(e *Env) (all []control.Statement) {
	if s.founding == nil && s.has(protocol.Convictions) {
		e.Control.Scan([]byte{rowRotations}, []byte{rowRotations + 1}, func(key, value []byte) bool {
			var r rotationRequest
			codec.MustDecode(value, &r)
			all = append(all, control.NewStatement(control.TopicRotation, binary.BigEndian.Uint64(key[1:]), r.slot, nil))
			return true
		})
	}
	return all
}
