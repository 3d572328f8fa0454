package admission

import (
	"bytes"
	"cmp"
	"slices"
	"time"
)

// A node that admits more clients than its CPUs can serve slows all of them down, until their leases expire.
// It cannot count the CPU time that a client will need, so it watches what happens to those that it has:
//
//  1. It notes how long each connection waits for the reply to a request.
//  2. Ten times a second it takes the median of each key's connections that wait, or have lately, and then the median
//     of the keys. A few heavy keys therefore change nothing: they wait for their own requests, while the scheduler serves
//     the others. If only a few keys call at all, it takes the wait that the keys with most of the connections reach.
//  3. While the node has CPU time to spare, that median is the usual wait, which links and disks cause.
//  4. While it has none, the rest is the delay. The server then admits newcomers slowly, or not at all.
//     Until its first ordered reply, requests wait for the group to form, and no wait counts.
//  5. A frame that waits for the CPU has not been read, so a sudden overload shows late in that median. A node with many
//     connections therefore also samples how long a goroutine waits for the CPU. A request waits as long at each of its steps.
//  6. Both figures lag by up to a second. A node that has nothing at all to do therefore has no delay, whatever they say.
//     While requests wait, it must also be quiet (see quietTime), because it has idle moments while it waits for overloaded peers.
//
// For example, 900 hosts arrive at a node that has CPU time for 300. Its clients' usual 20 ms become 200 ms, so it
// begins eight handshakes a second. It admits nobody from the number of hosts on that it can just serve.
const (
	// leastWaiters is the number of connections, and of keys, below which a median says nothing about the node.
	leastWaiters = 16
	// manyWaiters is the number from which they send a request in about every other tick.
	manyWaiters = 50
	// requestSteps is how often a request waits for a replica: as itself, and in each of the three phases.
	requestSteps = 4
	// WaitMemory is for how long a wait counts after it has ended, and a delay or a sample after it was taken.
	// It spans ten measurements, so that callers which pause between their requests still count.
	WaitMemory = time.Second
	// abandonedAfter exceeds a client's longest pause between two copies of a request.
	abandonedAfter = 3 * time.Second
	// viewTimeout is the default of a group. A longer wait is an outage, so it is never the usual one, and no mean reaches further back.
	viewTimeout = 500 * time.Millisecond
)

// Delay measures by how much a lack of CPU time delays the node's clients, whose connections have type C.
type Delay[C comparable] struct {
	waiters    map[C]waiter // that have sent a request within abandonedAfter, or had a reply within WaitMemory
	order      []C          // the keys of waiters, oldest first
	waiting    int          // of them, those whose since is set
	usual      time.Duration
	measuredAt time.Time
	waits      []keyWait // of the last measurement, one for each waiter
}

// waiter is what is known of the requests of one connection.
type waiter struct {
	key     Key
	since   time.Time     // of the first request after its last reply; zero if there is none
	askedAt time.Time     // of its last request
	longest time.Duration // of the waits that have ended within WaitMemory
	endedAt time.Time     // of that wait
}

type keyWait struct {
	key    Key
	length time.Duration
}

// Measurement is a delay, and when it was measured.
type Measurement struct {
	length time.Duration
	at     time.Time
}

// Load is what a node knows of itself when it measures the delay.
type Load struct {
	Busy        bool          // see Saturation
	Starting    bool          // see Scheduler.Starting
	Links       int           // accepted connections
	Connections func(Key) int // of them, those of one key
}

// Asked notes a connection's request.
func (d *Delay[C]) Asked(l C, key Key, now time.Time) {
	if d.waiters == nil {
		d.waiters = map[C]waiter{}
	}
	w, known := d.waiters[l]
	if !known {
		d.order = append(d.order, l)
	}
	if w.key, w.askedAt = key, now; w.since.IsZero() {
		w.since = now
		d.waiting++
	}
	d.waiters[l] = w
}

// Answered notes a reply. The immediate one to a late copy of a request does not replace the wait for the request.
func (d *Delay[C]) Answered(l C, now time.Time) {
	w := d.waiters[l]
	if w.since.IsZero() {
		return
	}
	if wait := now.Sub(w.since); wait >= w.longest || now.Sub(w.endedAt) > WaitMemory {
		w.longest, w.endedAt = wait, now
	}
	w.since = time.Time{}
	d.waiting--
	d.waiters[l] = w
}

// wait returns how long the connection is waiting or has lately waited, and false if neither.
func (w waiter) wait(now time.Time) (length time.Duration, ok bool) {
	if now.Sub(w.endedAt) <= WaitMemory {
		length, ok = w.longest, true
	}
	if !w.since.IsZero() && now.Sub(w.askedAt) <= abandonedAfter {
		length, ok = max(length, now.Sub(w.since)), true
	}
	return length, ok
}

// Measure applies rules 2 to 4, if that is due.
func (d *Delay[C]) Measure(now time.Time, load Load) (m Measurement, due bool) {
	if now.Sub(d.measuredAt) < samplePeriod {
		return m, false
	}
	d.measuredAt, d.waits = now, d.waits[:0]
	d.order = slices.DeleteFunc(d.order, func(l C) bool {
		w := d.waiters[l]
		if load.Starting && !w.since.IsZero() {
			w.since = now
			d.waiters[l] = w
		}
		length, ok := w.wait(now)
		if ok {
			d.waits = append(d.waits, keyWait{w.key, length})
			return false
		}
		if !w.since.IsZero() {
			d.waiting--
		}
		delete(d.waiters, l)
		return true
	})
	switch median, ok := d.median(load); {
	case !ok || load.Starting:
	case load.Busy:
		m = Measurement{max(median-d.usual, 0), now}
	default:
		d.usual += (min(median, viewTimeout) - d.usual) / 16
	}
	return m, true
}

// median applies rule 2 to the waits.
func (d *Delay[C]) median(load Load) (_ time.Duration, ok bool) {
	if len(d.waits) < leastWaiters {
		return 0, false
	}
	slices.SortFunc(d.waits, func(a, b keyWait) int {
		return cmp.Or(bytes.Compare(a.key[:], b.key[:]), cmp.Compare(a.length, b.length))
	})
	var medians []keyWait
	first := 0
	for i, w := range d.waits {
		if i+1 == len(d.waits) || d.waits[i+1].key != w.key {
			medians, first = append(medians, d.waits[(first+i+1)/2]), i+1
		}
	}
	slices.SortFunc(medians, func(a, b keyWait) int { return cmp.Compare(b.length, a.length) }) // longest first
	if len(medians) >= leastWaiters {
		return medians[len(medians)/2].length, true
	}
	links := 0
	for _, m := range medians {
		if links += load.Connections(m.key); 2*links > load.Links {
			return m.length, true
		}
	}
	return 0, false
}

// ManyCallers reports whether a slot for each request would take much of the node's CPU time.
func (d *Delay[C]) ManyCallers() bool { return len(d.waits) >= manyWaiters }

// Waiting reports whether some connection waits for a reply.
func (d *Delay[C]) Waiting() bool { return d.waiting > 0 }

// Current returns the delay of a node with so many links, by rules 5 and 6. It asks for the run queue only if that matters.
func (m Measurement) Current(now time.Time, links int, quiet bool, runQueue func() RunQueue) (delay time.Duration) {
	if now.Sub(m.at) <= WaitMemory {
		delay = m.length
	}
	if delay == 0 && links < MinKeyShare {
		return 0
	}
	q := runQueue()
	if q.idle || (quiet && q.prompt) {
		return 0
	}
	if links >= MinKeyShare {
		delay = max(delay, requestSteps*q.mean)
	}
	return delay
}
