package pbft

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	// A request may wait for the primary waitFactor times as long as its slot then takes.
	waitFactor = 3
	// A request is an outlier after outlierTicks plus outlierFactor times the mean latency.
	outlierTicks  = 4
	outlierFactor = 5
	// maxBackoff limits how often the period doubles when one primary after another is slow.
	maxBackoff = 3

	// Pending requests may still be queued on the primary's link, and its votes behind them. Their
	// bytes beyond queueFree earn it a tick for each queueRate, up to the queueing that a client's
	// window allows.
	queueFree     = 16 << 10
	queueRate     = 5 << 10
	maxQueueTicks = 25
)

// period is one measurement of the primaryMonitor's latency check.
//
// Once a tick a backup samples how many requests wait for the primary, and how many
// are in slots that it has voted for. By Little's law the two sums have the ratio of
// the times that a request spends in each stage, even if these are shorter than a tick.
// The second stage depends on links, disks and load, and hardly on the primary, so it
// is the baseline for the first.
//
// One slow period proves nothing: a client may have withheld its requests from the
// primary. It starts a probation period, in which the backup forwards what waits and
// allows for the round trip. If that period is slow too, the primary is suspected, but
// only while requests are still late: in an idle group, a period can outlast the fault.
type period struct {
	samples  message.Ticks
	lastAt   message.Ticks // of the last sample, which may have ended the period before
	outliers message.Ticks // samples with an outlier; at the primary, those in which its disk held the group up
	bytes    int           // of the pending requests, summed over the samples
	copying  bool          // in some sample the group was copying data in bulk
	all      tally
	each     map[auth.PublicKey]*tally // by sampled client: serving one quickly does not excuse delaying another

	probation bool
	probedAt  message.Ticks
	announced bool          // a peer has announced requests in this round
	lateAt    message.Ticks // of the last sample with an outlier, or a forwarded request older than the round trip
	// baseline is tally.open per 100 requests of the period before. Once one backup has left
	// the view the others need the primary's votes, and it could inflate a new baseline.
	baseline int
}

type tally struct {
	waits int // summed over the samples: requests that wait for the primary
	open  int // likewise: requests in slots that this replica voted for, or that others prepared
	done  int // requests executed
}

func (p *period) of(client auth.PublicKey) *tally {
	if p.each == nil {
		p.each = map[auth.PublicKey]*tally{}
	}
	if p.each[client] == nil {
		p.each[client] = &tally{}
	}
	return p.each[client]
}

// queueing returns the ticks of delay that a saturated link of the primary would explain.
func (p *period) queueing() int {
	if p.copying {
		return maxQueueTicks
	}
	return min(max(p.bytes/int(max(p.samples, 1))-queueFree, 0)/queueRate, maxQueueTicks)
}

// slow reports whether requests waited longer than allowed. Each is granted half a tick
// more, for the sampling error, and a mean queue of up to half a request is ignored.
func (p *period) slow(t *tally, roundTrip int) bool {
	open := t.open
	if p.probation {
		open = min(open, p.baseline*t.done/100)
	}
	allowed := t.done/2 + t.done*roundTrip + t.done*p.queueing() + waitFactor*open
	return t.waits > max(allowed, int(p.samples/2))
}

// requestExecuted counts a request that was pending here. What else the primary
// orders says nothing about its latency.
func (m *primaryMonitor) requestExecuted(client auth.PublicKey) {
	m.period.all.done++
	if t := m.period.each[client]; t != nil {
		t.done++
	}
}

// sample observes the pending requests at a backup. Each slot below unvoted has its vote or is
// prepared without it. It returns the requests to forward to the primary.
func (m *primaryMonitor) sample(now message.Ticks, pending []*entry, busy map[auth.PublicKey]bool, unvoted message.Seq) (forward []*message.Request) {
	p := &m.period
	p.copying = p.copying || m.copying
	limit := outlierTicks + outlierFactor*message.Ticks((p.all.waits+p.all.open)/max(p.all.done, 1)) + message.Ticks(p.queueing())
	outlier, seenBusy, longest := false, false, message.Ticks(0)
	for _, e := range pending {
		if !e.gone {
			p.bytes += len(e.request.Frame().Raw())
		}
		switch client := e.request.Client; {
		case e.gone || e.waiting:
		case e.proposed && e.at < unvoted:
			p.all.open++
			p.of(client).open++
		case p.probation && e.untimed:
		case e.mayBeHeld(now, holdTime(m.p)):
			e.turn = now
		case e.postponed && now <= e.turn+outlierTicks:
		case busy[client]: // the primary may have refused these, but has a place for the oldest
			if seenBusy {
				continue
			}
			if seenBusy = true; e.forwarded == 0 {
				e.forwarded, forward = now, append(forward, e.request)
			}
			outlier = outlier || m.since(now, max(e.forwarded, e.turn)) > limit
		case p.probation && e.forwarded == 0:
			e.forwarded, forward = now, append(forward, e.request)
		default:
			p.all.waits++
			p.of(client).waits++
			longest = max(longest, m.since(now, e.forwarded))
			outlier = outlier || m.since(now, max(e.arrived, e.forwarded, e.turn)) > limit
		}
	}
	if outlier {
		p.outliers++
	}
	if p.probation {
		if roundTrip, _ := m.roundTrip(); outlier || longest > message.Ticks(roundTrip) {
			p.lateAt = now
		}
	}
	return forward
}

// clockCorrected forgets the period. Its requests may have waited for this replica's own vote, which
// a wrong clock withheld, and a probation can last long enough for a liar to complete it.
func (m *primaryMonitor) clockCorrected() { m.period = period{} }

// sampleDisk observes that the group waits for the disk of this replica, its primary.
func (m *primaryMonitor) sampleDisk() { m.period.outliers++ }

// checkLatency ends a tick's sample. A period lasts between one and two base timeouts,
// doubled for each step of back-off, and ends as soon as it is slow.
func (m *primaryMonitor) checkLatency(now message.Ticks, primary bool) action {
	p, least := &m.period, m.p.ViewTimeout<<m.backoff
	if (p.samples > 0 || p.probation) && now > p.lastAt+m.p.ViewMax {
		*p = period{} // the group has been idle for so long that the samples say nothing about the present
	}
	p.lastAt = now
	if p.samples++; p.samples < least && p.outliers <= least {
		return 0
	}
	roundTrip, known, recent, probation := 0, true, true, p.probation
	if probation && !primary {
		roundTrip, known = m.roundTrip()
		recent = now < p.lateAt+m.p.ViewTimeout
	}
	slow := p.outliers > least || p.slow(&p.all, roundTrip)
	for _, t := range p.each { //order-free: whether there is one
		slow = slow || p.slow(t, roundTrip)
	}
	if slow = slow && known && recent; !slow && p.samples < 2*least {
		return 0
	}
	*p = period{lastAt: now, probation: slow, probedAt: now, baseline: 100 * p.all.open / max(p.all.done, 1)}
	switch {
	case !slow:
		m.backoff = max(m.backoff-1, 0)
		return 0
	case primary:
		return m.diskStalled()
	case probation:
		m.backoff = min(m.backoff+1, maxBackoff)
		return actSuspect
	}
	clear(m.answered)
	return actProbe
}

// statusAnswered observes a peer's answer to a status request.
func (m *primaryMonitor) statusAnswered(now message.Ticks, from int) {
	m.answered[from] = cmp.Or(m.answered[from], now)
}

// roundTrip is the time within which f+1 peers, so at least one correct one, answered
// the probe. ok is false until they have.
func (m *primaryMonitor) roundTrip() (ticks int, ok bool) {
	times := slices.DeleteFunc(slices.Clone(m.answered), func(at message.Ticks) bool { return at < m.period.probedAt })
	if len(times) < m.weak {
		return 0, false
	}
	slices.Sort(times)
	return int(times[m.weak-1] - m.period.probedAt), true
}
