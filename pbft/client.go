package pbft

import (
	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/pbft/internal/session"
)

// The client's side of the protocol. Fields and methods are documented in
// [github.com/tagma-db/tagma/pbft/internal/session].
type (
	Client        = session.Client        // one session in one keyspace: Submit, Flush, then Receive and Clock
	ClientParams  = session.ClientParams  // its limits on requests in flight, and its retry intervals
	ClientEffects = session.ClientEffects // what the driver must do after a call
	Completion    = session.Completion    // the end of one operation
	Horizon       = session.Horizon       // how recent a state must be to continue a read
	Timing        = session.Timing        // how quickly a group answers, which its sessions may share
	SharedWindow  = session.SharedWindow  // limits the requests in flight of all sessions with a group
	Recency       = session.Recency       // how far a group has come, which its sessions share for stale reads
	Staleness     = session.Staleness     // how old a state a read accepts
	Instant       = session.Instant       // a moment on the monotonic clock and the wall clock
	Outcome       = session.Outcome       // done, not done, or unknown
	Accusation    = session.Accusation    // names a replica that contradicted f+1 others
)

// Outcomes.
const (
	OutcomeDone    = session.OutcomeDone    // executed; the result is vouched for by f+1 replicas
	OutcomeNotDone = session.OutcomeNotDone // definitely not executed, and never will be
	OutcomeUnknown = session.OutcomeUnknown // it may have executed, or may still
)

// AnyAge as the MaxAge of a Staleness accepts every state from the client's last request to the group on.
const AnyAge = session.AnyAge

// ClientDefaults returns the limits and retry intervals that package client uses.
func ClientDefaults() ClientParams { return session.ClientDefaults() }

// NewClient opens a session. The id must never have been used before: the
// time in milliseconds and eight random bytes.
func NewClient(c *Config, p ClientParams, s auth.Signer, keyspace []byte, id SessionID) *Client {
	return session.NewClient(c, p, s, keyspace, id)
}

// Designated is the replica of n that sends a request's result if it is longer than
// ShortResult; the others send its digest.
func Designated(s SessionID, number uint64, n int) int { return session.Designated(s, number, n) }
