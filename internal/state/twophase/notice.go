package twophase

import "github.com/tagma-db/tagma/internal/base/codec"

// Kind is what a Notice says.
type Kind uint8

// The kinds. The first three go from a participant to the coordinator, and the next four back.
const (
	VoteThen Kind = iota // the part is prepared, and its compares hold
	VoteElse             // the part is prepared, and they do not
	Finished             // the participant holds no lock for the transaction, and never will

	CommitThen
	CommitElse
	Abort
	Ask // the coordinator lacks the participant's vote; it is no fact, and changes nothing

	// From protocol 4 on.
	UrgeThen // VoteThen, and somebody waits for the part's locks
	UrgeElse // likewise, VoteElse
	Fence    // Ask, and the participant is to refuse its part unless it has it
	Fenced   // Finished, in answer to Fence
	Stalled  // the coordinator has counted the participant's vote, and has had to wait for another

	kinds
)

// ToCoordinator reports whether a participant sends this kind.
func (k Kind) ToCoordinator() bool { return k.Plain() <= Finished }

// Urgent reports whether a kind makes a keyspace fence a part that it has not seen.
func (k Kind) Urgent() bool { return k == UrgeThen || k == UrgeElse || k == Fence }

// Plain returns what a kind means to a group that has yet to enable protocol 4.
func (k Kind) Plain() Kind {
	switch k {
	case UrgeThen:
		return VoteThen
	case UrgeElse:
		return VoteElse
	case Fenced:
		return Finished
	case Fence, Stalled:
		return Ask
	}
	return k
}

// Link is one direction between two keyspaces of a transaction.
type Link struct {
	ID
	From, To string
}

// Reverse returns the other direction.
func (l Link) Reverse() Link { return Link{l.ID, l.To, l.From} }

// Notice is what one keyspace tells another about a transaction.
type Notice struct {
	Link
	Kind Kind
	// Second is the time of a vote or of a decision to commit, since 1970. It is 0 for other kinds, and if that is undated.
	Second int64
}

// Code implements codec.Value.
func (n *Notice) Code(c *codec.Coder) {
	codeDeadline(&n.Deadline, c)
	codec.Hash(&n.Hash, c)
	codeKeyspace(&n.From, c)
	codeKeyspace(&n.To, c)
	codeKind(c, &n.Kind, &n.Second)
}

// datedKinds is added to the code of a kind that a second follows. No release before protocol 9 decodes that.
const datedKinds = 64

func codeKind(c *codec.Coder, kind *Kind, second *int64) {
	code := *kind
	if *second != 0 {
		code += datedKinds
	}
	codec.Enum(c, &code, datedKinds+kinds)
	if c.Reading() {
		*kind = code % datedKinds
		c.Require(*kind < kinds)
	}
	if code >= datedKinds {
		codec.Numbers(c, second)
		c.Require(kind.dated() && *second > 0 && *second <= maxSecond)
	}
}

// Outcome is how a transaction has ended.
type Outcome uint8

// The outcomes.
const (
	Unknown Outcome = iota
	Aborted
	CommittedThen
	CommittedElse

	// Outcomes is their number.
	Outcomes
)

func committed(holds bool) Outcome {
	if holds {
		return CommittedThen
	}
	return CommittedElse
}

// decision returns the notice with which a coordinator announces a known outcome.
func (o Outcome) decision() Kind {
	switch o {
	case CommittedThen:
		return CommitThen
	case CommittedElse:
		return CommitElse
	}
	return Abort
}

// outcome is the inverse of Outcome.decision.
func (k Kind) outcome() Outcome {
	if k == Abort {
		return Aborted
	}
	return committed(k == CommitThen)
}
