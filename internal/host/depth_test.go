package host

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// distantSources delays the answers to replica 3's fetches by a round trip, and limits each source's rate.
type distantSources struct {
	*slowDownlink
	due   map[message.Ticks][]letter
	free  [3]message.Ticks // when each source's link has sent all that it has
	bytes [3]int
}

// sourceRate is 10 MB a second, in bytes per tick.
const sourceRate = 100_000

func newDistantSources(t *testing.T, rows sizedRows, roundTrips [3]message.Ticks) *distantSources {
	d := &distantSources{slowDownlink: newSlowDownlink(t, rows, 0), due: map[message.Ticks][]letter{}}
	d.drop = func(x letter) bool {
		from, size := x.frame.Author, len(x.frame.Raw())
		d.bytes[from] += size
		d.free[from] = max(d.free[from], d.now) + message.Ticks((size+sourceRate/2)/sourceRate)
		at := d.free[from] + roundTrips[from]
		d.due[at] = append(d.due[at], x)
		return true
	}
	return d
}

// copyState runs the transfer to its end, and calls each after every tick in which it lasts.
func (d *distantSources) copyState(each func(*transfer)) {
	d.t.Helper()
	d.finish(3000, func(int) {
		for len(d.due[d.now]) > 0 {
			x := d.due[d.now][0]
			d.due[d.now] = d.due[d.now][1:]
			d.give(x)
		}
		if x := d.all[3].host.stateSync.transfer; x != nil {
			each(x)
		}
	})
}

// Only one source answers, so that little data fills its path.
func TestTransferFillsALongPath(t *testing.T) {
	t.Parallel()
	const roundTrip = 30
	d := newDistantSources(t, sizedRows{10, 250_000}, [3]message.Ticks{roundTrip, 1 << 20, 1 << 20})
	var received []uint64 // by tick
	best := 0
	d.copyState(func(x *transfer) {
		received = append(received, x.stats.Bytes)
		best = max(best, int(x.stats.Bytes-received[max(len(received)-1-roundTrip, 0)])/roundTrip)
	})
	if best < sourceRate*3/4 {
		t.Errorf("a source that can send %d bytes a tick has sent at most %d", sourceRate, best)
	}
}

// Otherwise a learner of v0.8 would keep to three fetches.
func TestSourceConfirmsItsDeepQueue(t *testing.T) {
	t.Parallel()
	d, confirmed := newDistantSources(t, sizedRows{3, 250_000}, [3]message.Ticks{30, 1 << 20, 1 << 20}), false
	delay, asked := d.drop, false
	d.drop = func(x letter) bool {
		if b := d.blob(x); b.ID == deepQueueID {
			confirmed = b.Held && len(b.Items) == 0
		}
		return delay(x)
	}
	d.copyState(func(x *transfer) {
		if !asked {
			asked = true
			x.send(0, &message.StateFetch{ID: deepQueueID, Seq: x.target.Seq, Part: message.StateHead})
		}
	})
	if !confirmed {
		t.Error("the answer is missing, or has items")
	}
}

func TestSourceThatTimesOutGetsThreeFetches(t *testing.T) {
	x := &transfer{sources: []source{{path: sourcePath{quickest: 31, deep: true}}}, asks: []*ask{{}}}
	before := x.sources[0].path.depth()
	x.expire()
	if after := x.sources[0].path.depth(); before != 30 || after != askEach {
		t.Errorf("it may have %d fetches before a timeout, and %d afterwards", before, after)
	}
}

// The rows fit into the fetches that one source may have.
func TestTransferPrefersANearSource(t *testing.T) {
	t.Parallel()
	for near := range 3 {
		roundTrips := [3]message.Ticks{2, 2, 2}
		roundTrips[near] = 0
		d := newDistantSources(t, sizedRows{4, 2000}, roundTrips)
		d.copyState(func(*transfer) {})
		if all := d.bytes[0] + d.bytes[1] + d.bytes[2]; d.bytes[near] < all*95/100 {
			t.Errorf("source %d is near, and the sources have sent %v bytes", near, d.bytes)
		}
	}
}

// The deep queue lets a peer occupy no more memory than four frames would [I7].
func TestWaitingFetchesAreBoundedInBytes(t *testing.T) {
	l, first := pinned(t)
	s := &l.host.serving
	s.busy = true
	large := &message.StateFetch{Seq: first, Part: message.StateRows, Items: []message.StateItem{{Key: make([]byte, serveKeys/2)}}}
	for range servePerPeer {
		s.queueFetch(fetch{in: l.cfg, StateFetch: large})
	}
	if len(s.queue) != 2 || !s.queueFetch(fetch{from: 1, in: l.cfg, StateFetch: large}) {
		t.Errorf("%d fetches wait, want two of one peer and one of another", len(s.queue))
	}
}
