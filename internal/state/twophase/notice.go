package twophase

import "github.com/tagma-db/tagma/internal/base/codec"

// Kind is what a Notice says.
type Kind uint8

// The kinds. The first three go from a participant to the coordinator, and the others back.
const (
	VoteThen Kind = iota // the part is prepared, and its compares hold
	VoteElse             // the part is prepared, and they do not
	Finished             // the participant holds no lock for the transaction, and never will

	CommitThen
	CommitElse
	Abort
	Ask // the coordinator lacks the participant's vote; it is no fact, and changes nothing

	kinds
)

// ToCoordinator reports whether a participant sends this kind.
func (k Kind) ToCoordinator() bool { return k <= Finished }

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
}

// Code implements codec.Value.
func (n *Notice) Code(c *codec.Coder) {
	codeDeadline(&n.Deadline, c)
	codec.Hash(&n.Hash, c)
	codeKeyspace(&n.From, c)
	codeKeyspace(&n.To, c)
	codec.Enum(c, &n.Kind, kinds)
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
