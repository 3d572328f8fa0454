package machine

// Limits are the size limits that the operators have set with `tagma config set`.
// They change at the same slot on every replica. Zero means the default.
type Limits struct {
	TxnOps         int   // operations in one transaction
	OperationBytes int   // bytes of one operation
	QuotaBytes     int64 // bytes that one keyspace may store; the default is no quota
}

// Leased is a Timed machine whose deadlines must not pass while its keyspace is
// moving to another group. They are on the lease clock, which is Call.Time minus
// Call.LeaseLag and never goes back. Due and Expire use that clock too.
type Leased interface {
	Timed
	// UsesLeaseClock is a marker; it is never called.
	UsesLeaseClock()
}

// ProtocolOf returns what Call.Protocol would be, for methods that get only rows.
func ProtocolOf(rows Rows) int {
	if r, ok := rows.(interface{ Protocol() int }); ok {
		return r.Protocol()
	}
	return 1
}

// AccessResetter is a Machine with access rules of its own, which the operators can turn
// off for a keyspace whose owner is locked out.
type AccessResetter interface {
	Machine
	// ResetAccess must be deterministic and do a bounded amount of work.
	ResetAccess(rows Rows)
}

// Tombstoner is a Machine that keeps one small row when a keyspace is deleted, so that
// its version never falls. The row does not count as used space.
type Tombstoner interface {
	Machine
	// Tombstone returns the row's key, or nil for none, and its value after the deletion.
	// It may read only that row, because the others may be gone.
	Tombstone(rows Rows) (key, value []byte)
}

// Authenticator is a Machine whose clients log in. Read-only keys may do that too;
// they send such an operation with Client.Read, which then has it ordered.
type Authenticator interface {
	Machine
	// IsLogin reports whether an operation changes nothing but who is logged in.
	IsLogin(op []byte) bool
}

// LoginPolicy follows from the settings login-ttl and legacy-logins. It is zero before protocol version 4.
type LoginPolicy struct {
	TTLMillis int64 // of a new login; 0 if it does not expire
	// Generation rises when the TTL is turned on or shortened, or legacy logins are turned off.
	// That ends all earlier logins.
	Generation int64
	// SingleUseOnly says that legacy logins, which can be replayed, are turned off.
	SingleUseOnly bool
}
