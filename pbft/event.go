package pbft

import (
	"github.com/tagma-db/tagma/pbft/internal/message"
	"github.com/tagma-db/tagma/wire"
)

// EventKind says what happened.
type EventKind uint8

// What a replica tells of itself. Events are data: logs, metrics, golden
// tests and evidence are made from them.
const (
	EventIgnored   EventKind = iota // a message was dropped, which needs attention if its signature or its time was wrong; Reason says why
	EventLeft                       // a view change began, which should happen less than once an hour; View is the new view, Reason why
	EventEntered                    // a view change ended; View is active here
	EventPrepared                   // a slot was prepared; it is Seq
	EventCommitted                  // a slot was committed; it is Seq
	EventStable                     // a checkpoint became stable; it is that of Seq
	EventEvidence                   // another replica was shown to be faulty; it is Peer, and Reason says how
	EventJoined                     // the replica reached a quorum after its start; the status round is over
	EventBehind                     // a state transfer began, which should be rare; Seq is stable elsewhere and can no longer be replayed here
	EventHalted                     // the replica stopped itself; Reason says why
	EventRelayed                    // a request waited for half the view timeout, which should be rare; it was sent to all
	EventReplayed                   // a missed slot was caught up, which should be rare; Seq was executed on f+1 equal claims
	EventInstalled                  // a state transfer ended; the state after Seq was fetched from others
	EventOver                       // the group's epoch ended; Seq was its last slot
	eventEnd
)

var eventNames = [eventEnd]string{"ignored", "left", "entered", "prepared", "committed", "stable",
	"evidence", "joined", "behind", "halted", "relayed", "replayed", "installed", "over"}

// String is the event's name.
func (k EventKind) String() string { return eventNames[k] }

// Reason says why a message was ignored, a view left, or a replica accused.
type Reason = message.Reason

// Reasons.
const (
	ReasonNone         = message.ReasonNone
	ReasonOldView      = message.ReasonOldView      // of a view that was left
	ReasonWindow       = message.ReasonWindow       // outside the watermarks
	ReasonDuplicate    = message.ReasonDuplicate    // nothing new
	ReasonRelayed      = message.ReasonRelayed      // of a kind that only its author may send
	ReasonUnwanted     = message.ReasonUnwanted     // nobody asked for it
	ReasonNull         = message.ReasonNull         // the null batch outside a NewView
	ReasonFarView      = message.ReasonFarView      // more than 2³² views ahead
	ReasonJoining      = message.ReasonJoining      // this replica has not heard q statuses since its start
	ReasonRate         = message.ReasonRate         // more questions than are answered
	ReasonTimeout      = message.ReasonTimeout      // a request was not executed in time
	ReasonNewView      = message.ReasonNewView      // the new view did not come in time
	ReasonJoin         = message.ReasonJoin         // f+1 replicas are in higher views
	ReasonAbdication   = message.ReasonAbdication   // the primary left its own view
	ReasonRestart      = message.ReasonRestart      // the primary restarted and does not know all its votes
	ReasonStop         = message.ReasonStop         // clean stop of the primary
	ReasonDisk         = message.ReasonDisk         // the primary's disk stalls
	ReasonEquivocation = message.ReasonEquivocation // two different votes for one slot and view
	ReasonBadBatch     = message.ReasonBadBatch     // the primary proposed a batch that is provably invalid
	ReasonBadNewView   = message.ReasonBadNewView   // a NewView that does not follow from its view-changes
	ReasonDiverged     = message.ReasonDiverged     // a checkpoint that differs from a stable certificate
	ReasonReply        = message.ReasonReply        // a reply that differs from f+1 others
	ReasonSignature    = message.ReasonSignature    // a frame whose signature does not verify
	ReasonAmnesia      = message.ReasonAmnesia      // own votes exist that the log here does not know
	ReasonFaults       = message.ReasonFaults       // more than f replicas are faulty
	ReasonTime         = message.ReasonTime         // a batch's time is too far from this replica's clock
	ReasonUnreadable   = message.ReasonUnreadable   // this replica's state is not to be read: it joins, stops or repairs
	ReasonUnproven     = message.ReasonUnproven     // an accusation that does not hold
	ReasonReplaced     = message.ReasonReplaced     // another member has this replica's place
	ReasonSlow         = message.ReasonSlow         // the primary kept requests waiting for half of the time
	ReasonAlone        = message.ReasonAlone        // a replica is in a higher view alone, and votes again only in a new one
	ReasonZone         = message.ReasonZone         // the primary is outside the preferred zone
	ReasonConvicted    = message.ReasonConvicted    // the primary is convicted of lying
)

// Event is one thing that happened. Fields that do not apply are zero; Peer
// is −1 where no replica is meant.
type Event struct {
	Kind   EventKind
	Reason Reason
	Peer   int
	View   View
	Seq    Seq
	Digest wire.Digest
	Of     Kind // kind of the message ignored
}
