package host

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// A pin keeps an outdated checkpoint while somebody fetches it.
//
// A copy that loses its checkpoint starts over, so a pin has to last as long as a copy of the whole state.
// But the fetcher may be lying, and a pin retains every row and tree node that has been replaced since, up to
// one more copy of the store. So a pin's time follows from the size of the store and never from claimed progress,
// and it has that time only while the disk has room. A full disk ends all pins.
//
// A backup pins all groups at one moment, and then copies a few at a time. How long a group waits for its turn has
// nothing to do with its own size, so such a pin has no age limit while the disk has room. A backup key can
// thus hold off a defragmentation, as it can hold off moves and transactions.
//
// For example, a store of 10 GiB keeps a pin for almost six hours, and through five minutes of silence.
// Once its disk is three quarters full, those limits fall to five minutes and five seconds.
const (
	askedFor  = 500    // ticks since the last question, for an empty store
	keptAtAll = 30_000 // ticks since a newer checkpoint was stable, likewise

	// slowCopyRate, in bytes a tick, is a sixth of what a busy replica serves at least. That allows for the trees, for compressed rows and for other fetchers.
	slowCopyRate = 5 << 10
	// A fetcher may be silent for one part in silenceShare of a slow copy, and for keptAtAll at most, because every finished copy falls silent.
	silenceShare = 32
	// backupPins lets a scheduled backup and a manual one overlap. They may have the same key, so they cannot be told apart.
	backupPins = 2
)

// pin keeps c for a seat. If the seat then has too many pins, it loses the one that was asked for least recently.
func (k *checkpointer) pin(c *checkpoint, seat int, now message.Ticks) {
	c.asked = now
	if seat == backupSeat {
		c.backupAsked = now
	}
	if c.by.Has(seat) {
		return
	}
	limit := 1 // so only a backup has pins to choose from
	if seat == backupSeat {
		limit = backupPins
	}
	held := slices.DeleteFunc(slices.Clone(k.points), func(other *checkpoint) bool { return !other.by.Has(seat) })
	if len(held) >= limit {
		slices.MinFunc(held, func(a, b *checkpoint) int { return cmp.Compare(a.backupAsked, b.backupAsked) }).by.Remove(seat)
	}
	c.by.Add(seat)
}

// pinned reports whether an outdated checkpoint is still kept for a fetcher.
func (k *checkpointer) pinned(c *checkpoint, now message.Ticks) bool {
	if k.full || c.by == 0 {
		return false
	}
	bytes := k.retainable()
	copyTicks := message.Ticks(bytes / slowCopyRate)
	silence := min(askedFor+copyTicks/silenceShare, keptAtAll)
	backingUp := bytes > 0 && c.by.Has(backupSeat) && now-c.backupAsked < silence
	return backingUp || (now-c.asked < silence && now-c.retired < keptAtAll+copyTicks)
}
