package twophase

import (
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/machine"
)

// Mend deletes a ledger that has lost rows, and reports whether it had. k is its keyspace's session part.
// It returns the keys that were locked for writing, whose transactions may have committed, and whether it knows all.
func Mend(k *loss.Keyspace) (deleted bool, locked [][]byte, complete bool) {
	lo, hi := []byte{rowHead}, []byte{rowQueue + 1}
	if !k.Damage.Touches(lo, hi) {
		return false, nil, true
	}
	from, to := []byte{rowWriteLock}, []byte{rowWriteLock + 1}
	k.Each(from, to, func(key, _ []byte) { locked = append(locked, key[1:]) })
	for _, r := range k.Damage.Between(from, to) {
		locked = append(locked, r.Key[1:])
	}
	k.Clear(lo, hi)
	return true, locked, !k.Damage.Hides(from, to)
}

// Exists reports whether the session part of a keyspace has a ledger.
func Exists(rows machine.Rows) bool {
	_, ok := rows.Get([]byte{rowHead})
	return ok
}
