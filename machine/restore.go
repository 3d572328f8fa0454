package machine

// Restorer is a Tombstoner whose keyspaces can be restored from a backup into a running
// cluster, from protocol version 3 on. Replicas first delete the keyspace, which leaves its
// tombstone, and keep it from the machine's other methods until FinishRestore has returned.
// From version 4 on, they replace the rows of kv.Machine.VerbatimRows page by page instead.
type Restorer interface {
	Tombstoner
	// RestoreRow takes one row of the backup, in ascending order. It must not change what
	// Tombstone returns, because the restore may be cancelled.
	RestoreRow(rows Rows, key, value []byte)
	// FinishRestore follows the last row. The keyspace's version must then be above that of
	// the tombstone, that of the backup and call.Floor. call.Op is empty.
	FinishRestore(rows Rows, call Call)
}
