package twophase

// taken returns the clocks when a write lock was taken, or 1 if that was before protocol 4.
func (k *lock) taken() int64 {
	if len(k.parts) == 0 {
		return 1
	}
	return max(k.parts[0].since, 1)
}

// NewestLock returns the time at which the newest write lock within a claim was taken, or 0 if
// there is none. It also returns the number of rows that it has passed.
func (l *Ledger) NewestLock(c Claim) (taken int64, rows int) {
	for k := range l.locksIn(true, c) {
		taken, rows = max(taken, k.taken()), rows+1
	}
	return taken, rows
}

// AdmitScan is Admit for a scan across shards, which waits only for the locks up to the NewestLock
// at its arrival. No other transaction was acknowledged before it began, so it needs no reservation.
func (l *Ledger) AdmitScan(c Claim, newest int64) (admitted bool, rows int) {
	for k := range l.locksIn(true, c) {
		rows++
		if k.taken() <= newest {
			l.waited = true
			if l.Counts != nil {
				l.Counts.ScanWaits++
			}
			return false, rows
		}
	}
	return true, rows
}
