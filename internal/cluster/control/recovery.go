package control

import (
	"errors"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Attest hands group 0 the result of a node that has rebuilt a condemned group.
type Attest struct{ directory.Attestation }

// Tag implements Op.
func (*Attest) Tag() uint8 { return 72 }

// Bounds of the messages of a recovery, in bytes.
const (
	ExportChunk = 128 << 10
	MaxExport   = 512 << 20
	MaxProblem  = 1 << 10
	MaxBlob     = wire.MaxFrame - 1<<10
)

// GetExport asks a survivor of a condemned group for its Export from an offset on.
type GetExport struct{ Offset uint64 }

// Tag implements Message.
func (*GetExport) Tag() uint8 { return 70 }

// Code implements codec.Value.
func (m *GetExport) Code(c *codec.Coder) { codec.Numbers(c, &m.Offset) }

// Export is a part of what a survivor hands over besides its state: fences, closings and log.
type Export struct {
	Size    uint64      // of the whole; 0: it is not ready
	Digest  wire.Digest // of the whole
	Offset  uint64
	Bytes   []byte
	Problem string // why it is not ready, unless it only needs more time
}

// Tag implements Message.
func (*Export) Tag() uint8 { return 71 }

// Code implements codec.Value.
func (m *Export) Code(c *codec.Coder) {
	codec.Numbers(c, &m.Size, &m.Offset)
	codec.Hash(&m.Digest, c)
	c.Bytes(&m.Bytes, ExportChunk)
	c.String(&m.Problem, MaxProblem)
	c.Require(m.Size <= MaxExport && m.Offset <= m.Size && uint64(len(m.Bytes)) <= m.Size-m.Offset)
}

// GetState carries a frame with a message.StateFetch to a survivor of a condemned group. The
// nonce is the seat in whose name it is to answer.
type GetState struct{ Fetch []byte }

// Tag implements Message.
func (*GetState) Tag() uint8 { return 72 }

// Code implements codec.Value.
func (m *GetState) Code(c *codec.Coder) { c.Bytes(&m.Fetch, MaxBlob) }

// State carries the frame with the message.StateBlob that answers a GetState.
type State struct{ Blob []byte }

// Tag implements Message.
func (*State) Tag() uint8 { return 73 }

// Code implements codec.Value.
func (m *State) Code(c *codec.Coder) { c.Bytes(&m.Blob, MaxBlob) }

// GetRebuild asks a node for its Rebuild of a group.
type GetRebuild struct{}

// Tag implements Message.
func (*GetRebuild) Tag() uint8 { return 74 }

// Code implements codec.Value.
func (*GetRebuild) Code(*codec.Coder) {}

// RebuildStage says how far a node has come with rebuilding a group.
type RebuildStage uint8

// Stages.
const (
	RebuildWaiting RebuildStage = iota // for a move, for other groups, or to try again
	RebuildFetching
	RebuildAttested
	RebuildLossy // it has stopped at directory.ErrLossy
	RebuildEmpty // it has stopped at directory.ErrEmpty
	rebuildStageEnd
)

// Rebuild is a new member's account of its part in a recovery, for display.
type Rebuild struct {
	Attempt uint64 // of the directory.Recovery; 0: it knows of none for itself
	Stage   RebuildStage
	Bytes   uint64 // fetched so far
	Problem string // the last failure, if it has not been overcome

	Awaited []int       // the survivors that hold it up
	Root    wire.Digest // of the state that it attests
}

// Tag implements Message.
func (*Rebuild) Tag() uint8 { return 75 }

// Code implements codec.Value.
func (m *Rebuild) Code(c *codec.Coder) {
	codec.Numbers(c, &m.Attempt, &m.Bytes)
	codec.Enum(c, &m.Stage, rebuildStageEnd)
	c.String(&m.Problem, MaxProblem)
	codec.List(c, &m.Awaited, 2*quorum.MaxN, codec.Number)
	codec.Hash(&m.Root, c)
}

// Problem shortens the text of an error to fit a message.
func Problem(err error) string {
	text := err.Error()
	return text[:min(len(text), MaxProblem)]
}

// GetKeyspaces asks one member for the Keyspaces in its own state, which needs no quorum.
type GetKeyspaces struct{ From wire.Digest }

// Tag implements Message.
func (*GetKeyspaces) Tag() uint8 { return 76 }

// Code implements codec.Value.
func (m *GetKeyspaces) Code(c *codec.Coder) { codec.Hash(&m.From, c) }

// Keyspaces is one member's claim of a KeyspacePage, for display.
type Keyspaces struct {
	Page []byte // encoded; nil: it has no state, or the sender may not list it
}

// Tag implements Message.
func (*Keyspaces) Tag() uint8 { return 77 }

// Code implements codec.Value.
func (m *Keyspaces) Code(c *codec.Coder) { c.Bytes(&m.Page, MaxBlob) }

// SurvivorsDamaged begins the Problem of a Rebuild that lacks items which no survivor has intact.
const SurvivorsDamaged = "the group's state is damaged"

// ErrUnproven begins the Problem of a Rebuild that will not attest the state to which the survivors' logs lead.
// It has no RebuildStage, because released commands refuse one that they do not know.
var ErrUnproven = errors.New("the survivors' logs do not prove the group's state")
