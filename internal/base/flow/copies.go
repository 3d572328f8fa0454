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
	FetchedState                   // to this node, which spends only time on it
)

// yieldFor is how long after a client's operation copies leave room for more, in ticks.
const yieldFor = 50

// Copies limits all copies of a node together: their bytes to the copy rate, and their time to a
// share of the node's. The zero value has no limit on bytes, and measures no time.
type Copies struct {
	Meter Meter // may be nil

	bytes, micros debts
	now           uint64
	yieldUntil    uint64
	links         []linkReading // at most maxLinkReadings, oldest first
}

type linkReading struct {
	key    [32]byte
	micros int64
}

// Meter is how a driver lets pure code measure its work. No replicated result may depend on it.
type Meter interface {
	// Micros reads a monotonic clock, on any goroutine.
	Micros() int64
	// LinkMicros returns for how long, in all, the present links to a key have waited for the network.
	LinkMicros(key [32]byte) int64
}

const (
	tickMicros = 10_000
	// busyShare is the part of the time that copies get while the node serves clients.
	busyShare = 4
	// maxDebtMicros keeps a stall, or work that was done whatever the debt, from stopping a copy for long.
	maxDebtMicros = 250_000
	// maxLinkReadings is far more than the fetchers of one node. Any others pay for the same wait again.
	maxLinkReadings = 256
)

// Advance pays debts up to now, and sets the limit from then on; 0 means none.
func (c *Copies) Advance(now uint64, bytesPerSecond int64) {
	ticks := int(min(now-min(c.now, now), 1<<20)) // capped so that the product cannot overflow
	c.now = now
	c.bytes.pay(ticks, int(bytesPerSecond/100))
	if c.Yielding() {
		c.micros.pay(ticks, tickMicros/busyShare)
	} else {
		c.micros.pay(ticks, tickMicros)
	}
}

// Charge counts bytes that a copy has sent.
func (c *Copies) Charge(x Copy, bytes int) { c.bytes.add(x, bytes) }

// Wait returns for how many ticks a copy must wait at least, if it may be so many bytes
// ahead of the rate. With 0 it may send now.
func (c *Copies) Wait(x Copy, burst int) uint64 {
	return uint64(max(0, c.bytes.of(x)-burst) / max(c.bytes.rate, 1))
}

// Micros reads the Meter's clock, on any goroutine. It returns 0 without one.
func (c *Copies) Micros() int64 {
	if c.Meter == nil {
		return 0
	}
	return c.Meter.Micros()
}

// TakeLinkMicros returns for how long the links to a key have waited since the last call for that key. All groups
// share those links, so only one copy pays for each wait. It needs a Meter.
func (c *Copies) TakeLinkMicros(key [32]byte) int64 {
	before, now := int64(0), c.Meter.LinkMicros(key)
	if at := slices.IndexFunc(c.links, func(l linkReading) bool { return l.key == key }); at >= 0 {
		before = c.links[at].micros
		c.links = slices.Delete(c.links, at, at+1)
	} else if len(c.links) == maxLinkReadings {
		c.links = c.links[1:]
	}
	c.links = append(c.links, linkReading{key, now})
	return max(now-before, 0)
}

// ChargeTime counts time that a copy has taken. One that a group needs for its fault tolerance pays half.
func (c *Copies) ChargeTime(x Copy, micros int64, repair bool) {
	if repair {
		micros /= 2
	}
	c.micros.add(x, int(min(micros, int64(maxDebtMicros-c.micros.of(x)))))
}

// OwesTime reports whether a copy is more than a tick ahead of its share of the time.
func (c *Copies) OwesTime(x Copy) bool { return c.micros.of(x) > c.micros.rate }

// ClientServed notes that the node has just executed a client's operation, in any group.
func (c *Copies) ClientServed() { c.yieldUntil = c.now + yieldFor }

// Yielding reports whether copies should leave room for clients.
func (c *Copies) Yielding() bool { return c.now < c.yieldUntil }

// debts is a token bucket that copies share. A copy acts first and pays afterwards, so no message is too
// large to pass. Each tick's tokens are divided equally among the copies in debt, so none can starve another [I7].
type debts struct {
	rate int    // tokens per tick; 0: no limit
	list []debt // one for each copy that has not paid yet, oldest first
}

type debt struct {
	of     Copy
	tokens int
}

// pay uses the tokens of some ticks, and sets the rate from then on.
func (d *debts) pay(ticks, rate int) {
	tokens := ticks * d.rate
	d.rate = rate
	if rate == 0 {
		d.list = nil
	}
	for len(d.list) > 0 && tokens >= len(d.list) {
		share := tokens / len(d.list)
		for i := range d.list {
			paid := min(share, d.list[i].tokens)
			d.list[i].tokens, tokens = d.list[i].tokens-paid, tokens-paid
		}
		d.list = slices.DeleteFunc(d.list, func(x debt) bool { return x.tokens == 0 })
	}
}

func (d *debts) find(x Copy) int {
	return slices.IndexFunc(d.list, func(y debt) bool { return y.of == x })
}

func (d *debts) of(x Copy) int {
	if at := d.find(x); at >= 0 {
		return d.list[at].tokens
	}
	return 0
}

func (d *debts) add(x Copy, tokens int) {
	if at := d.find(x); at >= 0 {
		d.list[at].tokens += tokens
	} else if d.rate > 0 && tokens > 0 {
		d.list = append(d.list, debt{x, tokens})
	}
}
