package pbft

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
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

// Event is one thing that happened. Fields that do not apply are zero; Peer
// is −1 where no replica is meant.
type Event struct {
	Kind   EventKind
	Reason message.Reason
	Peer   int
	View   message.View
	Seq    message.Seq
	Digest wire.Digest
	Of     message.Kind // kind of the message ignored
}
