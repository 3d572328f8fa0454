package flow

// slowestRate is the lowest rate at which a transfer counts as healthy: 64 KiB a second, in
// bytes per tick. It bounds what a peer gains by trickling bytes.
const slowestRate = 64 << 10 / 100

// Longest returns the ticks for which it is ever worth waiting for a message of this size.
func Longest(size int) uint64 { return 100 + uint64(size/slowestRate) }

// Inflow is how slowly frames have lately been arriving at a host. The zero value is a
// host whose frames arrive whole.
type Inflow struct {
	took  uint64 // the longest recent time that one frame took, or has taken so far
	until uint64 // when that is forgotten
	last  uint64 // when bytes of a slow frame last arrived
}

const (
	inflowMemory = 200 // ticks, at least
	// silence is how long a live transfer may pause, and more on a slower link. It outlasts
	// one retransmission timeout of TCP.
	silence = 30
	// largestFrame bounds the time that a frame counts for. A peer could otherwise keep one
	// unfinished for hours, and be remembered for longer still.
	largestFrame = 4 << 20
)

// Observe notes that bytes have arrived of a frame that has been arriving for so many ticks.
func (f *Inflow) Observe(now, took uint64) {
	took = min(took, Longest(largestFrame))
	if f.last = now; 2*took >= f.took || now >= f.until {
		if now >= f.until {
			f.took = 0
		}
		f.took = max(f.took, took)
		f.until = now + max(4*f.took, inflowMemory)
	}
}

// Slow reports whether frames have lately taken long.
func (f *Inflow) Slow(now uint64) bool { return now < f.until }

// Skew returns by how many ticks the copies of a message may arrive apart at different
// hosts whose links are like this one.
func (f *Inflow) Skew(now uint64, size int) uint64 {
	if !f.Slow(now) {
		return 0
	}
	return min(2*f.took, Longest(size))
}

// Expects reports whether a message that is missing since some tick may still be on its
// way: bytes keep arriving, and it is not later than its size explains.
func (f *Inflow) Expects(now, since uint64, size int) bool {
	return f.Slow(now) && now < f.last+silence+min(f.took, Longest(0)) && now < since+Longest(size)
}

// slowRate is the rate that a timer assumes of a path: 256 KiB a second, in bytes per tick.
const slowRate = 256 << 10 / 100

// Transit returns the ticks that a timer allows for so many bytes to pass.
func Transit(size int) uint64 { return uint64(size / slowRate) }

const maxBackoff = 3

// Timer is the retransmission timer of one path, after RFC 6298: it follows the latency of
// recent answers, and doubles whenever it expires. The zero value is a new path.
type Timer struct {
	usual   uint64 // the longest recent latency, in ticks
	backoff uint
}

// Timeout returns the ticks to wait for an answer with so many bytes under way. Slow answers
// cannot raise it beyond what Longest allows, so a faulty peer gains bounded time.
func (t *Timer) Timeout(least uint64, size int) uint64 {
	return max(least+Transit(size), min(3*t.usual, Longest(size))) << t.backoff
}

// Answered learns from the latency of an answer.
func (t *Timer) Answered(ticks uint64) { t.usual, t.backoff = max(ticks, t.usual-t.usual/4), 0 }

// Expired notes that an answer did not come in time.
func (t *Timer) Expired() { t.backoff = min(t.backoff+1, maxBackoff) }
