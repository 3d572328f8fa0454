package control

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// opMagic begins an Op. The operations of protocol 1 begin with another byte.
const opMagic = 0xc7

// Op is an operation of the cluster keyspace. Its result is a Result.
type Op interface {
	codec.Tagged
	// Feature returns the latest feature that the operation or anything in it needs. A group must
	// refuse it as malformed while a member may run a build that lacks the feature.
	Feature() protocol.Feature
}

var ops = codec.NewVariants(
	newOp[Version], newOp[Submit], newOp[Renew], newOp[Witness], newOp[ListKeyspaces], newOp[Backup], newOp[BackedUp], newOp[Restore],
	newOp[RestoreEnded], newOp[Enable], newOp[GetPolicy], newOp[ListEvents], newOp[Attest], newOp[Notify], newOp[HoldParts], newOp[Stage],
	newOp[SteerRestore], newOp[GetLieProof],
)

func newOp[T any, P interface {
	*T
	Op
}]() Op {
	return P(new(T))
}

// Ops returns an empty operation of each kind.
func Ops() []Op { return ops.Zeros() }

type envelope struct {
	group uint64
	op    Op
}

func (e *envelope) Code(c *codec.Coder) {
	codec.Numbers(c, &e.group)
	codec.Union(c, &e.op, ops)
}

// EncodeOp returns an operation for one group. A request goes to the group of its first operation.
func EncodeOp(group uint64, op Op) []byte {
	return append([]byte{opMagic}, codec.Encode(&envelope{group, op})...)
}

// PeekOp returns the group and the tag of an operation without decoding it. Both are 0
// for an operation of protocol 1.
func PeekOp(raw []byte) (group uint64, tag uint8) {
	if len(raw) < 10 || raw[0] != opMagic {
		return 0, 0
	}
	return binary.BigEndian.Uint64(raw[1:]), raw[9]
}

// PeekRequest is PeekOp for the first operation of a request to the cluster keyspace.
func PeekRequest(q *message.Request) (group uint64, tag uint8) {
	first := true
	q.Each(func(op []byte) {
		if first {
			group, tag = PeekOp(op)
		}
		first = false
	})
	return group, tag
}

// DecodeOp reads an operation for a group.
func DecodeOp(group uint64, raw []byte) (Op, error) {
	var e envelope
	if len(raw) == 0 || raw[0] != opMagic || codec.DecodePortable(raw[1:], &e) != nil || e.group != group {
		return nil, wire.ErrMalformed
	}
	return e.op, nil
}

// Result is the result of an Op.
type Result struct {
	Refusal string // empty: it succeeded
	Version uint64 // of the directory afterwards; 0 in other groups and before the first slot
	Slot    uint64 // that executed it; 0 for a read
}

// Code implements codec.Value.
func (r *Result) Code(c *codec.Coder) {
	c.String(&r.Refusal, 8<<10)
	codec.Numbers(c, &r.Version, &r.Slot)
}

// Version asks group 0 for the directory's version. It also works as an unordered read.
type Version struct{}

func (*Version) Tag() uint8        { return 1 }
func (*Version) Code(*codec.Coder) {}

// Submit hands group 0 a signed proposal.
type Submit struct {
	directory.Proposal
	// Quiet says that the sender asks the groups themselves whether they have a new policy.
	// Senders that predate protocol 3 wait until the directory says so.
	Quiet bool
}

func (*Submit) Tag() uint8 { return 2 }

// Renew asks group 0 to rotate a node's key.
type Renew struct{ directory.Renewal }

func (*Renew) Tag() uint8 { return 3 }

// TagWitness is the tag of a Witness, which gets no reply.
const TagWitness = 4

// MaxStatements bounds a Witness.
const MaxStatements = 256

// Witness is a member's statements on what it has verified outside the order.
type Witness struct {
	Epoch      uint64
	Statements []Statement
}

func (*Witness) Tag() uint8 { return TagWitness }

func (w *Witness) Code(c *codec.Coder) {
	codec.Numbers(c, &w.Epoch)
	codec.List(c, &w.Statements, MaxStatements, (*Statement).Code)
}

// Topic is the kind of a statement.
type Topic uint8

// Topics, with the meaning of ID, Number and Value.
const (
	TopicPolicy Topic = iota // directory.Policy and its number
	TopicOrders              // directory.Orders and their number
	TopicReady               // Number: a step for which the author holds a recent state
	TopicPage                // ID: place in the window; Number: PageNumber; Value: the page
	TopicAck                 // Number: PageNumber of the last page that the target has
	TopicStatus              // group 0. ID: a group; its directory.Status and number
	TopicHealth              // group 0. ID: a node; Number: its Verdicts+1; Value: one directory.Health
	TopicPlan                // group 0. Number: Head.Plans+1; Value: a directory.Plan

	TopicSupport  // group 0. ID: a node; Number: the version that it supports; Value: its key
	TopicActivate // group 0. Number: a version that every node with a seat supports
	TopicClock    // Number: the corrections so far, plus 1. The author's clock is far behind the group's time
	TopicTraffic  // Number: that of the group's next report; Value: the author's own Traffic
	TopicReport   // group 0. ID: a group; its directory.LoadReport and number
	TopicDisk     // group 0. ID: a node; Number: its Capacity.Changes+1; Value: a directory.Disk

	TopicPolicyChange // Number: that of a policy; Value: the directory.PolicyChange to it from the group's
	TopicQuotas       // group 0. Number: that of the next policy; Value: its directory.Quotas.Verdict
	TopicCheckpoints  // the author needs the group to defer no checkpoint

	TopicProof    // group 0. ID: the seat of its sponsor; Number: Removals.Convictions+1; Value: a directory.LieProof
	TopicRemoval  // group 0. Number: Removals.Started+1; Value: the ID of a conviction whose removal is due
	TopicRotation // group 0. ID: a node; Number: the slot of its request. The author holds no proof against it

	TopicRollback // Number: the rollbacks so far, plus 1. Clients may hold results that the state will not keep
	topicEnd
)

// Window is how many pages of a move may be unacknowledged.
const Window = 8

// PageNumber numbers the pages of all moves in one rising sequence. Pages count from 1.
func PageNumber(move, page uint64) uint64 { return move<<32 | page }

// Subject is what a statement is about. A member has one statement per subject.
type Subject struct {
	Topic Topic
	ID    uint64
}

// Code implements codec.Value.
func (s *Subject) Code(c *codec.Coder) {
	codec.Enum(c, &s.Topic, topicEnd)
	codec.Numbers(c, &s.ID)
}

// Statement is one member's word on a subject.
type Statement struct {
	Subject
	Number uint64
	Digest wire.Digest // of the value
	Value  []byte      // a long one is left out until enough members have stated its digest
}

// NewStatement returns a statement with its value.
func NewStatement(topic Topic, id, number uint64, value []byte) Statement {
	return Statement{Subject{topic, id}, number, sha256.Sum256(value), value}
}

// Code implements codec.Value.
func (s *Statement) Code(c *codec.Coder) {
	s.Subject.Code(c)
	codec.Numbers(c, &s.Number)
	codec.Hash(&s.Digest, c)
	limit := message.MaxOperation
	if s.Topic == TopicProof {
		limit = directory.MaxLieProof
	}
	c.Bytes(&s.Value, limit)
}
