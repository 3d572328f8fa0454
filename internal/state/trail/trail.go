package trail

// Kind says what an Event is about.
type Kind uint8

// The kinds. Those up to EpochEnd occur in a Slot.
const (
	Operation       Kind = iota // of a request
	LeaseExpiry                 // Number is the lease
	Decision                    // a prepared part ends; Op is the transaction's hash, and Number the twophase.Outcome
	KeyspaceDeleted             // by the operators
	KeyspaceRestored
	AccessReset
	EpochEnd // Number is the epoch

	Read         // an unordered one; Number is the keyspace's version
	VerifiedRead // it has a Result only if the machine has refused it
	Watch        // a wait for changes, which are then read
	StateRead    // a backup fetches the state of slot Number
	Connection   // Op is the remote address
)

// Refusal is why a replica has kept an operation from the machine.
type Refusal uint8

// The refusals.
const (
	None   Refusal = iota
	Denied         // the client key lacks the right
	OverQuota
	TooLarge
	DiskFull
)

// Event is something that a client or the group has done. Op and Result contain values and
// credentials. Nobody may change the slices.
type Event struct {
	Kind                 Kind
	Refusal              Refusal
	Client               [32]byte // zero if the group has acted by itself
	Keyspace, Op, Result []byte
	Number               uint64
}

// Slot is a committed slot. It is the same at every correct replica.
type Slot struct {
	Group, Seq   uint64
	Time         int64   // agreed time, in milliseconds since 1970
	Events       []Event // in the order of execution; bounded by the cost of a batch
	RequestBytes int     // of the frames that the events keep in memory
}

// Add appends an event, unless s is nil.
func (s *Slot) Add(e Event) {
	if s != nil {
		s.Events = append(s.Events, e)
	}
}

// Sink takes the events of a node's replicas. Its methods must not block.
type Sink interface {
	// Executed gets every slot, even one without events, and may keep it. A restart repeats slots.
	Executed(*Slot)
	// Transferred says that a state transfer has brought the replica to a slot.
	Transferred(group, seq uint64)
	// Observed gets an event outside the order, whose slices are valid only during the call.
	Observed(group uint64, e Event)
}
