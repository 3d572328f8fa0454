package flow

const (
	// A delivery is far slower than another if it takes slowFactor times as long, plus slowMargin ticks.
	slowFactor = 4
	slowMargin = 5
	// A delivery counts against its source for holdFactor times as long as it took, so a slow
	// source wastes about 3% of the time. maxHold bounds that, in ticks.
	holdFactor = 32
	maxHold    = 30_000
	// paceMemory is for how many ticks a delivery shows what its source can do.
	paceMemory = 6000
)

// Pace is how long one source's recent deliveries took. A timeout cannot catch a source that
// always ends just in time, but a comparison with the others can. The zero value knows nothing.
type Pace struct {
	// Guess is the ticks to assume for a size that the source has not delivered lately; 0 assumes
	// nothing. A caller that stays with one source sets it, so that the others get a trial.
	Guess uint64

	last    delivery
	long    delivery // the last of about the largest recent size
	slowest delivery // the one that counts against the source for longest
}

type delivery struct{ size, took, at uint64 } // a size of 0 stands for none

func (d delivery) heldUntil() uint64 { return d.at + min(holdFactor*d.took, maxHold) }

func (d delivery) recent(now uint64) bool { return d.size > 0 && now < d.at+paceMemory }

// Delivered notes that so many bytes have arrived so many ticks after they were asked for.
func (p *Pace) Delivered(now uint64, size int, took uint64) {
	p.last = delivery{uint64(max(size, 1)), max(took, 1), now}
	if 2*p.last.size >= p.long.size || !p.long.recent(now) {
		p.long = p.last
	}
	if p.last.heldUntil() >= p.slowest.heldUntil() {
		p.slowest = p.last
	}
}

// outruns reports whether the source would have been far quicker with another's delivery.
func (p *Pace) outruns(now uint64, d delivery) bool {
	quicker := func(took uint64) bool { return slowFactor*took+slowMargin < d.took }
	if now < p.slowest.heldUntil() && !quicker(p.slowest.took) {
		return false // such delays are not one source's
	}
	if p.Guess > 0 && (!p.long.recent(now) || 2*p.long.size < d.size) {
		return quicker(p.Guess)
	}
	shows := func(own delivery) bool { return own.recent(now) && quicker(own.took*max(d.size, own.size)/own.size) }
	return shows(p.last) || shows(p.long)
}

// Paces holds the Pace of each member of a group.
type Paces []Pace

// Slow reports whether a source has lately been far slower than so many others. With f+1 witnesses
// a correct source is quicker, so faulty ones cannot make the caller depend on them.
func (all Paces) Slow(source int, now uint64, witnesses int) bool {
	d := all[source].slowest
	if d.took <= slowFactor+slowMargin || now >= d.heldUntil() {
		return false
	}
	for i := range all {
		if all[i].outruns(now, d) {
			witnesses--
		}
	}
	return witnesses <= 0
}
