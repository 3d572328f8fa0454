package client

import "github.com/tagma-db/tagma/internal/session"

// Outcome says whether an operation took effect. Every [Error] has one.
type Outcome = session.Outcome

// The outcomes of an operation.
const (
	OutcomeDone    = session.OutcomeDone    // it was executed, and f+1 replicas vouch for its result
	OutcomeNotDone = session.OutcomeNotDone // it was not executed, and never will be
	OutcomeUnknown = session.OutcomeUnknown // it may have been executed, or may still be
)
