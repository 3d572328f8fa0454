package directory

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// Proposal is an operator command that collects signatures offline.
type Proposal struct {
	Cluster    wire.Digest
	Previous   wire.Digest // Head.LastCommand when it was written
	Expires    int64       // milliseconds since 1970
	Command    Command
	Signatures []Signature
}

// DirectLifetimeMillis is the lifetime of a proposal that is submitted at once. It allows for an
// operator's clock that is behind the cluster's.
const DirectLifetimeMillis = 10 * 60 * 1000

// NewProposal returns an unsigned proposal.
func NewProposal(cluster, previous wire.Digest, c Command, expires int64) *Proposal {
	return &Proposal{Cluster: cluster, Previous: previous, Expires: expires, Command: c}
}

// Signature is one key's signature.
type Signature struct {
	Key   auth.PublicKey
	Bytes []byte
}

// Code implements codec.Value.
func (s *Signature) Code(c *codec.Coder) {
	codec.Hash(&s.Key, c)
	c.Bytes(&s.Bytes, auth.SignatureSize)
}

// Code implements codec.Value.
func (p *Proposal) Code(c *codec.Coder) {
	codec.Hash(&p.Cluster, c)
	codec.Hash(&p.Previous, c)
	codec.Numbers(c, &p.Expires)
	codec.Union(c, &p.Command, commands)
	codec.List(c, &p.Signatures, MaxPrincipals, (*Signature).Code)
}

// Digest identifies the proposal, whoever has signed it.
func (p *Proposal) Digest() wire.Digest {
	unsigned := *p
	unsigned.Signatures = nil
	return sha256.Sum256(codec.Encode(&unsigned))
}

// Statement returns the bytes that operators sign.
func (p *Proposal) Statement() []byte {
	digest := p.Digest()
	return statement(kindProposal, p.Cluster, digest[:])
}

// Sign adds a signature, in place of an earlier one by the same key.
func (p *Proposal) Sign(s auth.Signer) {
	p.Signatures = slices.DeleteFunc(p.Signatures, func(x Signature) bool { return x.Key == s.Public() })
	p.Signatures = append(p.Signatures, Signature{s.Public(), s.Sign(p.Statement())})
}

// The refusals of a proposal that no longer follows the last command. Their texts are replicated results.
var (
	ErrSubmitted = errors.New("the proposal was already submitted, and can be used only once")
	ErrOutdated  = errors.New("the proposal is outdated: a command was submitted after it was written; propose it again")
)

// Superseded returns ErrSubmitted or ErrOutdated for its text, and otherwise nil. After either
// refusal, the proposal may have run in another party's request.
func Superseded(refusal string) error {
	for _, err := range []error{ErrSubmitted, ErrOutdated} {
		if refusal == err.Error() {
			return err
		}
	}
	return nil
}

// Check says why a directory with this head would not accept the proposal now.
func (p *Proposal) Check(cluster wire.Digest, h *Head, now int64, v auth.Verifier) error {
	switch {
	case p.Cluster != cluster:
		return fmt.Errorf("the proposal is for cluster %s, and this is %s", p.Cluster, cluster)
	case p.Digest() == h.LastCommand:
		return ErrSubmitted
	case p.Previous != h.LastCommand:
		return ErrOutdated
	case now > p.Expires:
		return errors.New("the proposal has expired; propose it again")
	}
	signed, seen := p.Statement(), map[auth.PublicKey]bool{}
	for _, s := range p.Signatures {
		switch {
		case !h.IsOperator(s.Key):
			return fmt.Errorf("the proposal is signed by %.16s, which is not an operator of this cluster", s.Key)
		case seen[s.Key]:
			return fmt.Errorf("operator %.16s has signed the proposal twice; it needs %d different operators", s.Key, h.Threshold)
		case !v.Verify(s.Key, signed, s.Bytes):
			return fmt.Errorf("the signature of operator %.16s does not match the proposal", s.Key)
		}
		seen[s.Key] = true
	}
	if len(seen) < h.Threshold {
		return fmt.Errorf("the proposal has %d of the %d signatures that it needs; add more with `tagma proposal sign`", len(seen), h.Threshold)
	}
	return nil
}

// Submit executes a proposal. One that passes Check is used up even if its command
// is refused, so that it cannot take effect later, when nobody expects it.
func (d *Directory) Submit(cluster wire.Digest, p *Proposal, now int64, v auth.Verifier) error {
	if err := p.Check(cluster, d.Head(), now, v); err != nil {
		return err
	}
	d.editHead(func(h *Head) { h.LastCommand = p.Digest() })
	d.verifier = v
	err := d.runSigned(p)
	if err == nil && outdatesPlans(p.Command) {
		d.voidPlans()
	}
	return err
}

// Run executes a command that is already authorized.
func (d *Directory) Run(c Command) error {
	if err := d.checkVersion(c); err != nil {
		return err
	}
	return d.atomically(func() error {
		switch c.(type) {
		case *PutClient, *PutClients, *RevokeClient, *ChangeOperators: // the planner does not read keys
		default:
			d.unsettle()
		}
		return c.run(d)
	})
}

// Command is a change that needs the threshold of operators.
type Command interface {
	codec.Tagged
	// String says in full what a signer agrees to.
	String() string
	// Feature returns the feature without which the command is refused.
	Feature() protocol.Feature
	run(*Directory) error
}

var commands = codec.NewVariants(
	newCommand[AddNodes], newCommand[ReplaceNode], newCommand[SetNodeState], newCommand[SetAddresses], newCommand[Resize],
	newCommand[MoveKeyspace], newCommand[RunTask], newCommand[PutClient], newCommand[RevokeClient], newCommand[ChangeOperators],
	newCommand[Configure], newCommand[Rebuild], newCommand[Condemn], newCommand[Refound], newCommand[Recover], newCommand[RestoreKeyspaces],
	newCommand[StageRestore], newCommand[Upgrade], newCommand[AbortMove], newCommand[SetCapacity], newCommand[PutClients], newCommand[Pardon],
	newCommand[MachineUpgrade],
)

func newCommand[T any, P interface {
	*T
	Command
}]() Command {
	return P(new(T))
}

// Commands returns an empty command of each type.
func Commands() []Command { return commands.Zeros() }
