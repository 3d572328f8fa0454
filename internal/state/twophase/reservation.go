package twophase

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
)

const (
	maxReservations = 32
	reservedFor     = 1000 // ms after the operation's last attempt, at least
	maxReservedFor  = 5000 // ms, if its attempts are far apart
	maxBound        = 128  // bytes of a reservation's bounds; a longer range is widened
)

// reservation keeps new parts away from the keys for which an ordinary operation waits. A scan
// would otherwise never find all its keys unlocked.
type reservation struct {
	lo, hi       []byte // hi is excluded; empty: no bound
	tried, until int64  // the clocks at the operation's last attempt, and when the reservation ends
}

// reservations are oldest first, and at most maxReservations.
type reservations []reservation

func (list *reservations) Code(c *codec.Coder) {
	codec.List(c, list, maxReservations, (*reservation).Code)
}

func (r *reservation) Code(c *codec.Coder) {
	c.Bytes(&r.lo, maxBound)
	c.Bytes(&r.hi, maxBound)
	codec.Numbers(c, &r.tried, &r.until)
}

// remaining returns how much is left of a period of the clocks. One that begins far ahead dates from
// before they were set back, and counts as past.
func remaining(now, began, until int64) int64 {
	if now < began-Window {
		return 0
	}
	return max(until-now, 0)
}

func (r *reservation) lasts(now int64) bool { return remaining(now, r.tried, r.until) > 0 }

// isStale reports whether the operation has given up.
func (r *reservation) isStale(now int64) bool { return remaining(now, r.tried, r.tried+Window) == 0 }

func (r *reservation) isOf(c Claim) bool {
	if !bytes.HasPrefix(c.Lo, r.lo) { // which spares most calls the copy of a long bound
		return false
	}
	lo, hi := bounds(c)
	return bytes.Equal(r.lo, lo) && bytes.Equal(r.hi, hi)
}

func (r *reservation) covers(key []byte, now int64) bool {
	return r.lasts(now) && bytes.Compare(r.lo, key) <= 0 && (len(r.hi) == 0 || bytes.Compare(key, r.hi) < 0)
}

func (list reservations) covers(key []byte, now int64) bool {
	return slices.ContainsFunc(list, func(r reservation) bool { return r.covers(key, now) })
}

// abandoned reports whether a claim's reservation has run out, and writers have not had their share of the time since.
func (list reservations) abandoned(c Claim, now int64) bool {
	return slices.ContainsFunc(list, func(r reservation) bool {
		return !r.lasts(now) && remaining(now, r.tried, r.tried+readerShare*min(r.until-r.tried, reservedFor)) > 0 && r.isOf(c)
	})
}

// endLate lets a claim's reservation run out now if its operation was slow to return, so that it counts as abandoned.
func (list reservations) endLate(c Claim, now int64) {
	for i := range list {
		if r := &list[i]; now-r.tried > promptRetry && r.isOf(c) {
			r.until = min(r.until, now)
		}
	}
}

// bounds returns short ones that include a claim.
func bounds(c Claim) (lo, hi []byte) {
	lo, hi = c.Lo[:min(len(c.Lo), maxBound)], c.Hi
	if len(hi) > maxBound {
		for hi = bytes.Clone(hi[:maxBound]); len(hi) > 0 && hi[len(hi)-1] == 0xff; {
			hi = hi[:len(hi)-1]
		}
		if len(hi) > 0 {
			hi[len(hi)-1]++
		}
	}
	return lo, hi
}

// add reserves a claim until well after the operation's next attempt should have come. On a busy
// cluster that takes seconds, which shows in the time since the last.
func (list *reservations) add(c Claim, now int64) {
	length := int64(reservedFor)
	if last, ok := list.remove(c, now); ok {
		length = min(max(3*(now-last.tried), last.until-last.tried), maxReservedFor)
	}
	if len(*list) == maxReservations {
		*list = slices.DeleteFunc(*list, func(r reservation) bool { return !r.lasts(now) })
	}
	if len(*list) < maxReservations {
		lo, hi := bounds(c)
		*list = append(*list, reservation{bytes.Clone(lo), bytes.Clone(hi), now, now + length})
	}
}

// remove ends the reservation of a claim and returns it. It also forgets the operations that have given up.
func (list *reservations) remove(c Claim, now int64) (last reservation, ok bool) {
	if len(*list) == 0 {
		return last, false
	}
	*list = slices.DeleteFunc(*list, func(r reservation) bool {
		if r.isStale(now) {
			return true
		}
		if r.isOf(c) {
			last, ok = r, true
			return true
		}
		return false
	})
	return last, ok
}
