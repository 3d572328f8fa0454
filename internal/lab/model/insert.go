package model

// CheckInsert judges whether a key that was put only once exists. Unlike a [Ledger], it needs no
// record of the write but its outcome.
func CheckInsert(told Outcome, present bool) error {
	switch {
	case told == Done && !present:
		return Durability.Violated("acknowledged and lost")
	case told == NotDone && present:
		return Outcomes.Violated("done, and the client was told it was not")
	}
	return nil
}
