package revert

// Action is what a revert does with a key.
type Action string

// The actions.
const (
	Put    Action = "put"
	Delete Action = "delete"
	Done   Action = "done" // the key has its old state already
	Leave  Action = "leave"
)

// Reason says why a key is listed.
type Reason string

// The reasons.
const (
	Changed    Reason = "changed"
	Later      Reason = "later"
	Unproven   Reason = "unproven"
	Leased     Reason = "leased"
	Lock       Reason = "lock"
	LeaseEnded Reason = "lease-ended"
	LeaseFull  Reason = "lease-full"
	TooLarge   Reason = "too-large"
	Expired    Reason = "expired"
	BadIndex   Reason = "index"
	NotAnItem  Reason = "not-an-item"
	Permanent  Reason = "permanent"

	Overwritten Reason = "overwritten"
	// Interleaved is the only reason that comes with another action than Leave.
	Interleaved Reason = "interleaved"
)

var explanations = map[Reason]string{
	Changed:    "it was written or restored after the plan",
	Later:      "it was written again after --until",
	Unproven:   "it is missing, and the history no longer shows whether it was written after the plan",
	Leased:     "it has or had a lease",
	Lock:       "it belongs to a lock or an election",
	LeaseEnded: "its old lease has ended",
	LeaseFull:  "its old lease has too many keys",
	TooLarge:   "its old value exceeds the cluster's limit on requests",
	Expired:    "the old item has expired",
	BadIndex:   "an index refuses the old item",
	NotAnItem:  "its old or present row is not an item",
	Permanent:  "its keyspace is permanent, and keeps it as it is",

	Overwritten: "another writer has written it after the client",
	Interleaved: "only the client's last changes are undone, because another writer has written it after the earlier ones",
}

// Explain returns the reason as a clause.
func (r Reason) Explain() string { return explanations[r] }

// Result is what has become of one key of a plan, or would.
type Result struct {
	Key    []byte
	Item   []byte // in a DynamoDB table, the item's key as JSON, if that is known
	Action Action
	Reason Reason // empty unless the action is Leave, or the key is Interleaved
}

// Counts has the number of results with each action.
type Counts struct {
	Put     int64 `json:"put"`
	Deleted int64 `json:"deleted"`
	Done    int64 `json:"already_done"`
	Left    int64 `json:"left"`
	// Unproven is part of Left. The plan is unfinished unless it is 0.
	Unproven int64 `json:"unproven"`
	// Interleaved is part of the other actions.
	Interleaved int64 `json:"interleaved,omitzero"`
}

// Listed returns the number of keys that may still show the changes which were to be undone.
func (c Counts) Listed() int64 { return c.Left + c.Interleaved }

func (c *Counts) add(r Result) {
	switch r.Action {
	case Put:
		c.Put++
	case Delete:
		c.Deleted++
	case Done:
		c.Done++
	case Leave:
		c.Left++
	}
	switch r.Reason {
	case Unproven:
		c.Unproven++
	case Interleaved:
		c.Interleaved++
	}
}
