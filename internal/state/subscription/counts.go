package subscription

// Cause is why a replica ended a subscription.
type Cause uint8

// The causes.
const (
	Closed         Cause = iota // the subscriber closed or replaced it
	Expired                     // the subscriber stopped renewing it
	SlowSubscriber              // the subscriber left too many events unacknowledged
	LargeRevision               // a revision exceeded its window, or was a large delete, so the subscriber reads it in pages
	RightsChanged               // the rights or the login of its user changed, or the group no longer serves the keyspace
	HistoryChanged              // the keyspace was restored, split or deleted, or its history has a gap
	ReplicaChanged              // the replica began a state transfer, or the subscription could not outlast a change of members
	Overloaded                  // its client key, or the replica, ran out of work or memory for subscriptions
	NumberOfCauses
)

var causeNames = [NumberOfCauses]string{"closed", "expired", "slow_subscriber", "large_revision", "rights_changed",
	"history_changed", "replica_changed", "overloaded"}

// String returns the cause as a metric's label.
func (c Cause) String() string { return causeNames[c] }

// Counts say what a hub has done since it was made.
type Counts struct {
	Opened, Refused    uint64
	Ended              [NumberOfCauses]uint64
	EventsBuilt        uint64 // encoded and hashed
	PreviousValuesRead uint64
	RowsRead           uint64 // to open subscriptions and to check their rights again, as a read's cost
	Updates            uint64 // frames sent
	EventsSent         uint64
	EventBytesSent     uint64
}

// Stats are a hub's counts, and what it holds now.
type Stats struct {
	Counts
	Subscriptions     int
	SubscriptionBytes int
	TailBytes         int
	Lag               int64 // the most revisions that a subscriber's full window, or its key's debt, keeps unsent
}

// Stats takes time in proportion to the number of subscriptions.
func (h *Hub) Stats() Stats {
	stats := Stats{Counts: h.counts, Subscriptions: len(h.streams), SubscriptionBytes: h.accounts.weights.Total(), TailBytes: h.tail.bytes}
	for _, a := range h.accounts.all {
		for _, s := range a.streams {
			if a.paused() || !s.sendable() {
				stats.Lag = max(stats.Lag, int64(len(s.backlog)-s.sent))
			}
		}
	}
	return stats
}

// Held reports the size and the limit of each buffer that remote input can grow [I7].
func (h *Hub) Held(tell func(what string, have, most int)) {
	tell("bytes of subscriptions", h.accounts.weights.Total(), h.limits.Subscriptions)
	tell("bytes of unacknowledged events", h.tail.bytes, h.limits.Tail)
}
