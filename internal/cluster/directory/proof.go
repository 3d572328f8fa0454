package directory

import (
	"crypto/sha256"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// MaxLieProof bounds the encoding of a LieProof, in bytes.
const MaxLieProof = message.MaxEvidence + 8<<10

// Why a proof does not convict.
var (
	// ErrRetiredKey is final: whoever has found a retired key could have forged the proof.
	ErrRetiredKey = errors.New("the proof relies on a key that has been retired")
	// ErrConvicted says that a conviction would add nothing.
	ErrConvicted = errors.New("the node is already convicted")
	// ErrOtherEpoch says that the directory cannot vouch for the members that the proof names.
	ErrOtherEpoch = errors.New("the proof is not of the epoch that the directory records for its group")

	errNoConvictions = errors.New("the cluster's protocol version has no convictions")
	errUnknownKey    = errors.New("the proof relies on a key that the directory does not list as a node's")
	errOtherCluster  = errors.New("the proof is of another cluster")

	// Each member of group 0 decodes a proof that has been stated, and a build of protocol 7 would stop at this one.
	errSharedSignature = errors.New("the proof has a request with a shared signature, which the cluster's protocol version lacks")
)

// LieProof is signed evidence with the epoch in which it was made, so that it can be verified by itself.
type LieProof struct {
	Evidence *message.Evidence
	Members  []auth.PublicKey   // by seat
	Offset   uint64             // as in message.Config
	Base     message.Checkpoint // likewise
}

// NewLieProof returns the proof for evidence, given a configuration of its epoch or a later one. It is
// nil if the evidence is only witnessed, or if that epoch is not known.
func NewLieProof(e *message.Evidence, cfg *message.Config) *LieProof {
	epoch := e.Frames[0].Epoch
	if cfg = cfg.At(epoch); !e.Charge.Signed() || cfg == nil || cfg.Epoch != epoch || e.Culprit >= len(cfg.Members) {
		return nil
	}
	return &LieProof{e, cfg.Members, cfg.Offset, cfg.Base}
}

// Code implements codec.Value.
func (p *LieProof) Code(c *codec.Coder) {
	codec.List(c, &p.Members, quorum.MaxN, codec.Hash)
	codec.Numbers(c, &p.Offset)
	codeBase(&p.Base, c)
	var raw []byte
	if p.Evidence != nil {
		raw = p.Evidence.Encode()
	}
	if c.Bytes(&raw, message.MaxEvidence); c.Reading() {
		var err error
		p.Evidence, err = message.DecodeEvidence(raw)
		c.Require(err == nil && p.Evidence.Charge.Signed() && p.Evidence.Culprit < len(p.Members))
	}
}

// Digest is Conviction.Proof.
func (p *LieProof) Digest() wire.Digest { return sha256.Sum256(codec.Encode(p)) }

// Cluster returns the cluster in which the lie was told.
func (p *LieProof) Cluster() wire.Digest { return p.Evidence.Frames[0].Cluster }

// Accused returns the key that signed the lie.
func (p *LieProof) Accused() auth.PublicKey { return p.Members[p.Evidence.Culprit] }

// Config returns the epoch that the proof names, given the cluster's parameters.
func (p *LieProof) Config(params message.Params) *message.Config {
	f := p.Evidence.Frames[0]
	return &message.Config{Cluster: f.Cluster, Group: f.Group, Epoch: f.Epoch, Offset: p.Offset, Members: p.Members, Params: params, Base: p.Base}
}

// Verify checks the evidence against the epoch that the proof names. Copy.Judge also checks that epoch.
func (p *LieProof) Verify(params message.Params, v auth.Verifier) error {
	return message.NewOpener(p.Config(params), v).Verify(p.Evidence)
}

func (p *LieProof) sharesSignature() bool {
	return slices.ContainsFunc(p.Evidence.Frames, (*wire.Frame).SharesSignature)
}

// reliedOn returns the node keys with which somebody could have forged the proof, or led a correct node to sign it.
func (p *LieProof) reliedOn() []auth.PublicKey {
	if charge := p.Evidence.Charge; charge != message.ChargeEquivocation && charge != message.ChargeDiverged {
		return p.Members // these rest on certificates that the proof does not show
	}
	keys := []auth.PublicKey{p.Accused()}
	for _, f := range p.Evidence.Frames {
		if int(f.Author) < len(p.Members) { // else the evidence does not verify
			keys = append(keys, p.Members[f.Author])
		}
	}
	return keys
}

// keyRegister is a Directory or a Copy.
type keyRegister interface {
	Key(auth.PublicKey) KeyUse
	Node(id int) *Node
	StandingConvictions(node int) []*Conviction
}

// offence returns what a valid proof would be recorded as.
func (p *LieProof) offence(r keyRegister) (Offence, error) {
	for _, key := range p.reliedOn() {
		if use := r.Key(key); use.Retired {
			return Offence{}, ErrRetiredKey
		} else if use.Role != NodeKey {
			return Offence{}, errUnknownKey
		}
	}
	o := Offence{r.Key(p.Accused()).Node, p.Accused(), p.Evidence.Charge, p.Evidence.Frames[0].Group}
	standing := r.StandingConvictions(o.Node)
	if slices.ContainsFunc(standing, func(x *Conviction) bool { return x.Covers(o) }) ||
		len(standing) > 0 && !o.TakesAllSeats() && (len(standing) > MaxSeats || !slices.Contains(r.Node(o.Node).Groups, o.Group)) {
		return o, ErrConvicted
	}
	return o, nil
}

// Consider returns what a proof would be recorded as if it is valid, or why it would not be. It checks no signature.
func (c *Copy) Consider(p *LieProof) (Offence, error) {
	if p.Cluster() != c.Epoch.Config.Cluster {
		return Offence{}, errOtherCluster
	}
	o, err := p.offence(c) // first, so that proofs of retired keys do not pile up while they wait for an upgrade
	if err == nil && !protocol.Has(c.Protocol(), protocol.Convictions) {
		return Offence{}, errNoConvictions
	}
	if err == nil && p.sharesSignature() && !protocol.Has(c.Protocol(), protocol.SharedSignatures) {
		return Offence{}, errSharedSignature
	}
	if err != nil || o.TakesAllSeats() { // an equivocation is one under any members
		return o, err
	}
	g := c.Group(o.Group)
	if g == nil || g.Seats.Members.Epoch != p.Evidence.Frames[0].Epoch || g.Offset != p.Offset || !slices.Equal(g.Seats.Members.Keys(), p.Members) {
		return o, ErrOtherEpoch
	}
	return o, nil
}

// EpochStart shows with which state an epoch began, which the directory does not record. It is zero for a group's first.
type EpochStart struct {
	Before  *placement.Configuration
	Closing Closings // the one that ended that epoch
}

// Code implements codec.Value.
func (s *EpochStart) Code(c *codec.Coder) {
	codeMembers(&s.Before, c)
	s.Closing.Code(c)
	c.Require(len(s.Closing.List) <= 1)
}

// Judge verifies a proof that Consider has accepted.
//
// A valid message can be invalid under another Base, so that has to be proven as well. The epoch before differs
// in one seat from the recorded one, whose keys are current, so retired keys cannot forge its closing.
func (c *Copy) Judge(p *LieProof, o Offence, start *EpochStart) error {
	if cluster := c.Epoch.Config; !o.TakesAllSeats() {
		g := c.Group(o.Group)
		epoch := g.Origin.Epoch(cluster, g.ID)
		if start.Before != nil && start.Before.Digest() == g.Seats.Members.Previous {
			before := &message.Config{Cluster: cluster.Cluster, Params: cluster.Params, Group: g.ID, Epoch: start.Before.Epoch, Members: start.Before.Keys()}
			epoch = Epoch{Config: before, Members: start.Before}.Follow(start.Closing, c.verifier)
		}
		if epoch.Members.Digest() != g.Seats.Members.Digest() || epoch.Config.Base != p.Base {
			return ErrOtherEpoch
		}
	}
	return p.Verify(c.Epoch.Config.Params, c.verifier)
}
