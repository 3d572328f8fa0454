package twophase

import (
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/machine"
)

// Damaged reports whether a ledger may have lost rows. k is its keyspace's session part.
func Damaged(k *loss.Keyspace) bool { return k.Damage.Touches([]byte{rowHead}, []byte{rowQueue + 1}) }

// MayBeOpen reports whether a damaged ledger has or may have lost the record of an open transaction.
func MayBeOpen(k *loss.Keyspace) (open bool) {
	lo, hi := []byte{rowRecord}, []byte{rowRecord + 1}
	k.Rows.Scan(lo, hi, func(_, _ []byte) bool {
		open = true
		return false
	})
	return open || k.Damage.Touches(lo, hi)
}

// Delete deletes what is left of a damaged ledger.
func Delete(k *loss.Keyspace) { k.Clear([]byte{rowHead}, []byte{rowQueue + 1}) }

// Exists reports whether the session part of a keyspace has a ledger.
func Exists(rows machine.Rows) bool {
	_, ok := rows.Get([]byte{rowHead})
	return ok
}
