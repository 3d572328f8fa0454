package transport

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// bottleneck is a link that several writers of bulk data share, with an unlimited queue.
type bottleneck struct {
	now     time.Time
	rtt     time.Duration
	mbit    int
	freeAt  time.Time // when the queue will be empty
	longest time.Duration
	bytes   int
}

type bulkWriter struct {
	flightLimit
	acks   []time.Time // of the pieces in flight
	acked  uint64
	wakeAt time.Time
}

// run lets the writers send for a time, and returns the share of the link that they used, in
// percent, and the longest queue. A writer that has paused gets the CPU so much later.
func (b *bottleneck) run(writers []bulkWriter, d, late time.Duration) (percent int, queue time.Duration) {
	b.bytes, b.longest = 0, 0
	for end := b.now.Add(d); b.now.Before(end); b.now = b.now.Add(100 * time.Microsecond) {
		for i := range writers {
			if w := &writers[i]; !b.now.Before(w.wakeAt) {
				b.write(w)
				w.wakeAt = b.now.Add(w.pause() + late)
			}
		}
	}
	return int(float64(b.bytes) * 8 / d.Seconds() / 1e4 / float64(b.mbit)), b.longest
}

func (b *bottleneck) write(w *bulkWriter) {
	for ; len(w.acks) > 0 && !w.acks[0].After(b.now); w.acks = w.acks[1:] {
		w.acked += readBuffer
		b.bytes += readBuffer
	}
	for {
		var p path
		if len(w.acks) > 0 {
			p = path{w.acked, len(w.acks) * readBuffer, b.rtt}
		}
		if !w.admits(p, b.now) {
			return
		}
		if b.freeAt.Before(b.now) {
			b.freeAt = b.now
		}
		b.freeAt = b.freeAt.Add(readBuffer * 8 * time.Microsecond / time.Duration(b.mbit))
		b.longest, w.acks = max(b.longest, b.freeAt.Sub(b.now)), append(w.acks, b.freeAt.Add(b.rtt))
	}
}

func TestFlightLimitFillsTheLinkButNotItsQueue(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		mbit, writers, percent int
		rtt, late, queue       time.Duration
	}{
		{10, 1, 85, ms / 10, 0, 30 * ms},
		{20, 3, 85, ms / 10, 0, 45 * ms},
		{100, 4, 85, ms, 0, 35 * ms},
		{10_000, 1, 85, ms / 10, 0, 35 * ms},
		{1000, 1, 85, 80 * ms, 0, 200 * ms},
		{1000, 1, 75, ms / 10, 40 * ms, 60 * ms},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			b, writers := &bottleneck{now: time.Unix(1, 0), rtt: c.rtt, mbit: c.mbit}, make([]bulkWriter, c.writers)
			b.run(writers, 2*time.Second, c.late)
			if percent, queue := b.run(writers, 2*time.Second, c.late); percent < c.percent || queue > c.queue {
				t.Errorf("the writers use %d%% of the link, and its queue reaches %v", percent, queue)
			}
		})
	}
}

func TestFlightLimitFollowsALinkThatSlowsDown(t *testing.T) {
	b, writers := &bottleneck{now: time.Unix(1, 0), rtt: time.Millisecond, mbit: 1000}, make([]bulkWriter, 3)
	b.run(writers, time.Second, 0)
	b.mbit = 20
	b.run(writers, 3*time.Second, 0)
	if percent, queue := b.run(writers, time.Second, 0); percent < 85 || queue > 60*time.Millisecond {
		t.Errorf("the writers use %d%% of the link, and its queue reaches %v", percent, queue)
	}
}

func TestWriterThatIsHeldBackCountsAsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &socket{gone: make(chan struct{})}
		if err := s.awaitRoom(maxPoll); err != nil || s.meter.snapshot().Out.Busy != maxPoll {
			t.Errorf("a pause of %v counts as %v: %v", maxPoll, s.meter.snapshot().Out.Busy, err)
		}
	})
}
