package importmark

const (
	// Lease is the ID of the lease, "tagmaimp" in ASCII. It has no keys.
	Lease int64 = 0x7461676d61696d70
	// TTLSeconds is how long the mark outlasts its import.
	TTLSeconds = 60
)
