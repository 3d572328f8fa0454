package twophase

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/machine"
)

// The clocks are divided into cycles, which are thus the same in all keyspaces. Times are milliseconds.
const (
	barCycle = 3000
	barPause = 1000 // at the start of each cycle, in which readers can collect their turns
)

// bar keeps users from locking keys that they may only read, and for which writers have waited long.
// Such a user could otherwise delay each writer anew in each keyspace. It ends with its cycle.
type bar struct {
	cycle int64
	keys  footprint // at most maxQueuedKeys
}

func (b *bar) Code(c *codec.Coder) {
	codec.Numbers(c, &b.cycle)
	codec.List(c, &b.keys, maxQueuedKeys, codec.Number)
}

// Bar adds the keys that a waiting caller will write to the bar, and urges their holders. It takes no
// place, so a caller may use it in all its keyspaces at once.
func (l *Ledger) Bar(keys []Key) {
	b := &l.openQueue().bar
	machine.Pay(l.Rows, len(b.keys))
	for _, key := range footprintOf(keys) {
		if at, found := slices.BinarySearch(b.keys, key); !found && key&1 != 0 && len(b.keys) < maxQueuedKeys {
			b.keys = slices.Insert(b.keys, at, key)
		}
	}
	l.urgeBlockers(keys)
}

// barred reports whether the bar now keeps a caller from one of its keys.
func (l *Ledger) barred(p *place) bool {
	return l.Present%barCycle >= barPause && l.openQueue().bar.keys.writesTo(p.readOnly)
}

// readOnlyOf returns the keys that their user may not write.
func readOnlyOf(keys []Key) footprint {
	return footprintOf(slices.DeleteFunc(slices.Clone(keys), func(k Key) bool { return !k.ReadOnly }))
}
