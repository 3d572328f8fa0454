package health

import (
	"strings"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/transport"
)

// Cause is what decisions need to know of a Replica's Reason, which is only for people.
// Probes carry text, so this file reads it once.
type Cause uint8

// Causes of a verdict other than OK.
const (
	OtherCause Cause = iota

	// Why this command has no connection.
	NotListening // nothing accepts connections at the node's address
	KeyRefused   // the node has proven its own key, and has not accepted that of this command
	NoRoom       // the node has reached a limit on its connections

	// What the replica says of itself.
	WALLost      // it needs a new key
	DiskFull     // it rejects writes
	OffClock     // it withholds its vote, and cannot tell a wrong clock from a batch that a slow link has delayed
	StoreDamaged // it fetches the damaged items from its peers
	ItemsLost    // its store is damaged, and no peer has those items
	StatesDiffer // no quorum can sign a slot
	Outvoted     // its state differs from what f+1 others have signed
	LeftView     // it has left its group's view alone, and votes again only in a later one
)

// downPrefix begins the state reported by a node that runs but cannot start its replica.
const downPrefix = "down: "

// causeOfFailure reads a client.Probe.Failure.
func causeOfFailure(failure string) Cause {
	is := func(k transport.Kind) bool { return strings.HasPrefix(failure, k.String()) }
	switch {
	case is(transport.Unwelcome):
		return KeyRefused
	case is(transport.AtCapacity), is(transport.Overloaded), is(transport.TooManyConnections):
		return NoRoom
	case strings.HasSuffix(failure, "connection refused"):
		return NotListening
	}
	return OtherCause
}

// readState reads a message.Report.State that is not empty. Nodes of the last release send these texts too.
func readState(state string) (verdict string, _ Cause, reason string) {
	begins := func(prefix string) bool { return strings.HasPrefix(state, prefix) }
	reason = OneLine(strings.TrimPrefix(state, downPrefix))
	switch {
	case begins(downPrefix + "its WAL is "):
		return Down, WALLost, reason
	case begins(downPrefix):
		return Down, OtherCause, reason
	case begins(control.StatesDiffer):
		return Diverged, StatesDiffer, reason
	case begins(control.Outvoted):
		return Diverged, Outvoted, reason
	case state == control.DiskFull:
		return Slow, DiskFull, reason
	case begins("does not vote: its clock"):
		return Repairing, OffClock, reason
	case begins(control.ItemsLost):
		return Repairing, ItemsLost, reason
	case begins(control.StoreDamaged):
		return Repairing, StoreDamaged, reason
	}
	return Repairing, OtherCause, reason
}
