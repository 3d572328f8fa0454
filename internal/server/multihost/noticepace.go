package multihost

import (
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/pbft"
)

// No client waits for a notice unless it wants a locked key. Messages, signatures and slots cost
// far more than the notices in them, so members save them up while nobody does.
const (
	noticeInterval = second / 10 // between two batches of a busy replica
	noticeBurst    = 3           // batches that a quiet replica sends without delay
	finishDelay    = second / 5  // for which Finished, which ends no lock, waits for company
	hurryFor       = second      // after an operation or a part has met a lock

	// standbyDelay is how long a member leaves a notice to the f+1 whose turn it is. If that was in
	// vain, it states notices at once for eagerFor, so a faulty member rarely causes the delay.
	standbyDelay = 2 * second / 5
	eagerFor     = 10 * second
)

// timer is a tick, or none. The zero value is none.
type timer struct{ tickPlus1 pbft.Ticks }

func (t timer) at() pbft.Ticks { return t.tickPlus1 - 1 } // never for the zero value

// by makes the timer fire no later than a tick.
func (t *timer) by(tick pbft.Ticks) { t.tickPlus1 = min(t.at(), tick) + 1 }

// batchRate is a token bucket for batches of notices.
type batchRate struct{ full pbft.Ticks } // when it has all its tokens again

// next returns the first tick at which a batch may go.
func (b batchRate) next() pbft.Ticks { return b.full - min(b.full, (noticeBurst-1)*noticeInterval) }

func (b *batchRate) spend(now pbft.Ticks) {
	b.full = min(max(b.full, now)+noticeInterval, now+noticeBurst*noticeInterval)
}

// contention says whether somebody waits for a transaction of a replica's keyspaces.
type contention struct {
	met          uint64     // conflicts and waits so far
	here, anyway pbft.Ticks // until then the replica's own clients do, and until then anybody does
}

func (c *contention) observe(counts twophase.Counts, now pbft.Ticks) {
	if met := counts.Conflicts + counts.Waits; met != c.met {
		c.met, c.here, c.anyway = met, now+hurryFor, now+hurryFor
	}
}

// allowed returns the first tick at which a batch may go.
func (c *contention) allowed(rate batchRate, now pbft.Ticks) pbft.Ticks {
	if now < c.anyway {
		return 0
	}
	return rate.next()
}
