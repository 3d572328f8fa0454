package machine

// SizeLimiter is a Machine that applies Limits.OperationBytes itself. For any other
// machine, replicas reject a longer operation before Execute sees it.
type SizeLimiter interface {
	Machine
	// LimitsOperationBytes is a marker; it is never called.
	LimitsOperationBytes()
}

// Defragment asks the replicas to return the disk space of the keyspace's deleted rows
// now. Execute may call it from protocol version 2 on. The work runs in the background
// and rewrites the whole keyspace, so reserve it for administrators.
func Defragment(rows Rows) {
	if r, ok := rows.(interface{ Defragment() }); ok {
		r.Defragment()
	}
}
