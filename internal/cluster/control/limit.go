package control

// Limit names a bound of a replica that correct clients can reach. Only its name is ever sent.
type Limit uint8

// The limits.
const (
	LimitSessions        Limit = iota // a new client waits, because all sessions of its key are in use
	LimitSessionResults               // results are dropped before their client has acknowledged them, so a write whose reply was lost has an unknown outcome
	LimitPendingRequests              // a request is answered Busy, and its client retries until its deadline
	LimitWaitingReads                 // a read is not queued, and its client retries until its deadline
	LimitSubscriptions                // a subscription is refused or ended. The watch polls meanwhile, and subscribes again
	LimitPollingWatches               // a watch that polls is refused or dropped, and learns of changes a few seconds late
	LimitWriteRate                    // writes wait, because checkpoints are behind. A replica counts this at most once in a tick
	NumberOfLimits
)

var limitNames = [NumberOfLimits]string{"sessions", "session_results", "pending_requests", "waiting_reads", "subscriptions", "polling_watches", "write_rate"}

// String returns the limit as a metric's label.
func (l Limit) String() string { return limitNames[l] }
