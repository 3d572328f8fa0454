package message

import "github.com/tagma-db/tagma/internal/base/wire"

// New joins a frame that this replica made, or restored from its log, with its body.
func New[B *Request | *Batch | *Vote | *Checkpoint | *NewView](f *wire.Frame, body B) *Message {
	return &Message{Frame: f, body: body}
}

// Body returns the decoded body, for a type switch. Message lists the types.
func Body(m *Message) any { return m.body }

// VoteOf returns the body of a pre-prepare, prepare or commit. Like the three
// functions below, it panics on a message of another kind.
func VoteOf(m *Message) *Vote { return m.body.(*Vote) }

// CheckpointOf returns the body of a checkpoint.
func CheckpointOf(m *Message) *Checkpoint { return m.body.(*Checkpoint) }

// ViewChangeOf returns the body of a view-change.
func ViewChangeOf(m *Message) *ViewChange { return m.body.(*ViewChange) }

// NewViewOf returns the body of a new-view.
func NewViewOf(m *Message) *NewView { return m.body.(*NewView) }

// Encode returns the bytes of a Batch, Vote, Checkpoint, ViewChange, Status, Fetch or Have.
func Encode[B interface{ encode() []byte }](body B) []byte { return body.encode() }

// NewStable makes a certificate of signed checkpoints that equal k, sorted by author.
func NewStable(k Checkpoint, frames []*wire.Frame) *Stable { return &Stable{k, frames} }

// NewPrepared makes a certificate of a pre-prepare and q−1 prepares, sorted by author.
func NewPrepared(v Vote, proposal *wire.Frame, prepares []*wire.Frame) *Prepared {
	return &Prepared{v, proposal, prepares}
}

// ProposalOf returns the pre-prepare of a certificate.
func ProposalOf(p *Prepared) *wire.Frame { return p.proposal }

// PreparesOf returns the prepares of a certificate.
func PreparesOf(p *Prepared) []*wire.Frame { return p.prepares }
