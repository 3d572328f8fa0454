package host

import (
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
)

// copyMeter estimates when a replica will have caught up with its group.
//
// The bytes that are left do not tell that, because the group goes on writing. The first pass fetches one state, the
// next one what has changed meanwhile, and so on. Each takes about the same share of the time of the one before.
// The meter guesses that share until it has measured it, and adds up the passes that are to come.
//
// For example, the first pass will have taken 400 s when it ends in 100 s. With a share of 0.3, the
// later ones take 120 s, 36 s and so on, which is 171 s together. So 271 s are left.
type copyMeter struct {
	into   *engine.Import // the newest; nil before the first head of a pass
	began  message.Ticks  // of that import
	behind message.Seq    // slots that the group has certified since its target

	older, newer copySample // the rate counts from the older one

	last    message.Ticks // the time of the pass before; 0: there was none
	endedAt message.Ticks // of that pass
	share   message.Ticks // in thousandths of its predecessor's time; 0: it had none
}

type copySample struct {
	at    message.Ticks
	bytes uint64
}

const (
	meterSecond = 100 // ticks
	// Tree nodes, long rows and short ones arrive at different rates, so only recent ones count.
	// A sample is taken after an eighth of the import's time so far, and after minSampleTime at the earliest.
	sampleShare, minSampleTime = 8, 5 * meterSecond
	// maxPassGap is the longest pause after which a pass still continues the one before.
	maxPassGap = 30 * meterSecond

	wholeShare   = 1000
	guessedShare = 300 // for a group that orders at least busySlots a second
	busySlots    = 50
	maxShare     = 900 // beyond which the passes may never end
)

// follow notes the state of a transfer, whose import may be nil.
func (m *copyMeter) follow(into *engine.Import, now message.Ticks, behind message.Seq) {
	if into == nil {
		return
	}
	sample := func() copySample {
		bytes, _ := into.Progress()
		return copySample{now, bytes}
	}
	if m.into == nil {
		m.older, m.newer = sample(), sample()
		if now-m.endedAt > maxPassGap {
			m.last, m.share = 0, 0
		}
	}
	if m.into != into {
		m.into, m.began = into, now
	}
	m.behind = behind
	if now-m.newer.at >= max((now-m.began)/sampleShare, minSampleTime) {
		m.older, m.newer = m.newer, sample()
	}
}

// end follows a pass.
func (m *copyMeter) end(now message.Ticks) {
	if m.into == nil {
		return
	}
	next := copyMeter{last: now - m.began, endedAt: now}
	if m.last > 0 {
		next.share = next.last * wholeShare / m.last
	}
	*m = next
}

// ticksLeft returns 0 if there is no estimate.
func (m *copyMeter) ticksLeft(c control.Copy, now message.Ticks) message.Ticks {
	took := max(now-m.began, 1)
	share, pass := m.share, message.Ticks(0)
	if share == 0 {
		share = min(guessedShare*message.Ticks(m.behind)*meterSecond/took/busySlots, guessedShare)
	}
	switch {
	case c.TotalBytes > c.Bytes && c.BytesPerSecond > 0:
		pass = took + message.Ticks((c.TotalBytes-c.Bytes)/c.BytesPerSecond)*meterSecond
	case m.last > 0:
		share = max(share, took*wholeShare/m.last)
		pass = max(share*m.last/wholeShare, took)
	}
	if pass == 0 || share > maxShare {
		return 0
	}
	return max(pass*wholeShare/(wholeShare-share)-took, 1)
}

// Copy returns the progress of the state transfer.
func (p Plane) Copy() control.Copy { return p.h.stateSync.progress() }

func (s *stateSync) progress() (c control.Copy) {
	m := &s.meter
	if m.into == nil {
		return c
	}
	c.Bytes, c.TotalBytes = m.into.Progress()
	if took := s.at.now - m.older.at; took >= meterSecond && c.Bytes > m.older.bytes {
		c.BytesPerSecond = (c.Bytes - m.older.bytes) * meterSecond / uint64(took)
	}
	if left := m.ticksLeft(c, s.at.now); left > 0 {
		c.SecondsLeft = 1 + uint64(left/meterSecond)
	}
	return c
}
