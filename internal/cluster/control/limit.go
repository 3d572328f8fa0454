package control

// Limit names a bound of a replica that correct clients can reach. Only its name is ever sent.
type Limit uint8

// The limits.
const (
	LimitSessions        Limit = iota // a new session waits, because all those of its key are in use
	LimitSessionResults               // cached results were dropped before their client acknowledged them
	LimitPendingRequests              // a request was answered Busy
	LimitWaitingReads                 // a read found no room to wait in, and must come again
	LimitSubscriptions                // a subscription was refused or ended for lack of memory or time
	LimitPollingWatches               // a watch that polls was refused or dropped
	LimitWriteRate                    // requests wait, because checkpoints are behind
	NumberOfLimits
)

var limitNames = [NumberOfLimits]string{"sessions", "session_results", "pending_requests", "waiting_reads", "subscriptions", "polling_watches", "write_rate"}

// String returns the limit as a metric's label.
func (l Limit) String() string { return limitNames[l] }
