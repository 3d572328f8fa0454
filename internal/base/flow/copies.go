package flow

import "slices"

// Copy names one stream of background data that a node sends.
type Copy struct {
	Group uint64
	Kind  CopyKind
	To    int // the seat that fetches a state, or the node that fetches pages
}

// CopyKind says what a Copy carries.
type CopyKind uint8

// Kinds of copies.
const (
	State          CopyKind = iota // to a replica that is behind, a new one, or a backup
	ServedPages                    // of a move, from its source
	SubmittedPages                 // of a move, within its target
)

// yieldFor is how long after a client's operation copies leave room for more, in ticks.
const yieldFor = 50

// Copies is the token bucket that all copies of a node share. A copy sends first and pays
// afterwards, so no message is too large to pass. Each tick's tokens are divided equally
// among the copies in debt, so none can starve another [I7]. The zero value has no limit.
type Copies struct {
	rate       int // bytes per tick; 0: no limit
	now        uint64
	debts      []debt // one for each copy that has not paid yet, oldest first
	yieldUntil uint64
}

type debt struct {
	of    Copy
	bytes int
}

// Advance pays debts up to now, and sets the limit from then on; 0 means none.
func (c *Copies) Advance(now uint64, bytesPerSecond int64) {
	tokens := int(min(now-min(c.now, now), 1<<20)) * c.rate // capped so that the product cannot overflow
	if c.now, c.rate = now, int(bytesPerSecond/100); c.rate == 0 {
		c.debts = nil
	}
	for len(c.debts) > 0 && tokens >= len(c.debts) {
		share := tokens / len(c.debts)
		for i := range c.debts {
			paid := min(share, c.debts[i].bytes)
			c.debts[i].bytes, tokens = c.debts[i].bytes-paid, tokens-paid
		}
		c.debts = slices.DeleteFunc(c.debts, func(d debt) bool { return d.bytes == 0 })
	}
}

func (c *Copies) find(x Copy) int {
	return slices.IndexFunc(c.debts, func(d debt) bool { return d.of == x })
}

// Charge counts bytes that a copy has sent.
func (c *Copies) Charge(x Copy, bytes int) {
	if at := c.find(x); at >= 0 {
		c.debts[at].bytes += bytes
	} else if c.rate > 0 && bytes > 0 {
		c.debts = append(c.debts, debt{x, bytes})
	}
}

// Wait returns for how many ticks a copy must wait at least, if it may be so many bytes
// ahead of the rate. With 0 it may send now.
func (c *Copies) Wait(x Copy, burst int) uint64 {
	if at := c.find(x); at >= 0 {
		return uint64(max(0, c.debts[at].bytes-burst) / c.rate)
	}
	return 0
}

// ClientServed notes that the node has just executed a client's operation, in any group.
func (c *Copies) ClientServed() { c.yieldUntil = c.now + yieldFor }

// Yielding reports whether copies should leave room for clients.
func (c *Copies) Yielding() bool { return c.now < c.yieldUntil }
