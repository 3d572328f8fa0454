package twophase

// Announcing reports whether the keyspace has committed a transaction as its coordinator, and only
// waits for the participants to finish. It holds no lock for it then.
func (l *Ledger) Announcing(id ID) bool {
	r := l.record(id)
	return r != nil && r.stage == announcing
}
