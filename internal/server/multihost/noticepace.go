package multihost

import (
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// No client waits for a notice unless it wants a locked key. Messages, signatures and slots cost
// far more than the notices in them, so members save them up while nobody does.
const (
	minInterval, maxInterval = second / 10, 2 * second / 5

	noticeBurst = 3      // batches that a quiet replica sends without delay
	hurryFor    = second // after an operation or a part has met a lock

	// fullBatch notices do not wait for the rate limit. A participant's lock waits for four batches
	// in turn, so larger ones would bring a busy client to its limit of prepared parts.
	fullBatch = twophase.MaxClientPrepared / 4

	// eagerFor is how long a member does not stand by once that was in vain, so that a faulty
	// member rarely causes the delay.
	eagerFor = 10 * second
)

// noticePace is how long a node saves notices up. It follows the time that its Notify requests take,
// because on a busy CPU each of them delays the clients' requests.
type noticePace struct{ latencies message.Ticks } // a moving average, times 4

func (p *noticePace) observe(took message.Ticks) {
	p.latencies += min(took, maxInterval) - (p.latencies+3)/4
}

// interval is between two batches of a busy replica.
func (p noticePace) interval() message.Ticks { return min(max(p.latencies, minInterval), maxInterval) }

// finishDelay is how long Finished, which ends no lock, waits for company.
func (p noticePace) finishDelay() message.Ticks { return 2 * p.interval() }

// standbyDelay is how long a member leaves a notice to the f+1 whose turn it is.
func (p noticePace) standbyDelay() message.Ticks { return 4*p.interval() + lingerFor }

// timer is a tick, or none. The zero value is none.
type timer struct{ tickPlus1 message.Ticks }

func (t timer) at() message.Ticks { return t.tickPlus1 - 1 } // never for the zero value

// by makes the timer fire no later than a tick.
func (t *timer) by(tick message.Ticks) { t.tickPlus1 = min(t.at(), tick) + 1 }

// batchRate is a token bucket for batches of notices.
type batchRate struct {
	bucket flow.Bucket   // a token is a tick
	next   message.Ticks // when it has enough for a batch again
}

func (b *batchRate) spend(now, interval message.Ticks) {
	full := now + message.Ticks(b.bucket.Overdraw(uint64(now), 1, int64(interval), int64(noticeBurst*interval)))
	b.next = full - min(full, (noticeBurst-1)*interval)
}

// contention says whether somebody waits for a transaction of a replica's keyspaces. A scan does not
// count: it always meets a lock in a busy table, so one report job would end all batching.
type contention struct {
	met          uint64        // conflicts and waits so far
	here, anyway message.Ticks // until then the replica's own clients do, and until then anybody does
}

func (c *contention) observe(counts twophase.Counts, now message.Ticks) {
	if met := counts.Conflicts + counts.Waits - counts.ScanWaits; met != c.met {
		c.met, c.here, c.anyway = met, now+hurryFor, now+hurryFor
	}
}

// allowed returns the first tick at which a batch may go.
func (c *contention) allowed(rate batchRate, now message.Ticks) message.Ticks {
	if now < c.anyway {
		return 0
	}
	return rate.next
}
