package conn

import (
	"testing"
	"time"
)

func TestBatcher(t *testing.T) {
	const ms = time.Millisecond
	start := time.Unix(1000, 0)
	for _, c := range []struct {
		name                             string
		early, answered, arrived, writes int
		latency, elapsed, want           time.Duration
		reads                            bool
	}{
		{name: "an idle client sends at once", arrived: 1, writes: 1},
		{name: "nobody waits for a single caller", answered: 1, writes: 5},
		{name: "few callers get a short linger", early: 4, answered: 4, arrived: 2, writes: 2, want: 4 * lingerPerCall, reads: true},
		{name: "callers that return together get twice that", answered: 4, arrived: 2, writes: 2, want: 8 * lingerPerCall, reads: true},
		{name: "the linger is capped", answered: 64, arrived: 59, writes: 59, elapsed: ms, want: shortLinger - ms, reads: true},
		{name: "nearly all have returned", answered: 64, arrived: 60, writes: 60},
		{name: "the linger is over", answered: 64, arrived: 1, writes: 1, elapsed: shortLinger},
		{name: "the batch is full", answered: 1000, arrived: 1, writes: fullBatch},
		{name: "writes go on waiting for one latency", answered: 200, arrived: 50, writes: 50, latency: 8 * ms, elapsed: shortLinger, want: 8 * ms},
		{name: "distance does not lift the cap", answered: 200, arrived: 50, writes: 50, latency: time.Second, elapsed: shortLinger, want: maxLinger - shortLinger},
		{name: "the router wakes when reads are due", answered: 200, writes: 1, latency: time.Second, want: shortLinger, reads: true},
		{name: "reads wait for each other", answered: 64, arrived: 40, latency: 2 * ms, elapsed: shortLinger, want: 2 * ms, reads: true},
		{name: "a call after a burst in one request gets no long linger", early: 200, answered: 200, arrived: 1, writes: 1, latency: time.Second, elapsed: shortLinger},
		{name: "independent calls get no long linger", early: 200, answered: 200, arrived: 50, writes: 250, latency: time.Second, elapsed: shortLinger},
	} {
		b := batcher{ended: start.Add(-c.latency)}
		b.arrived(start, c.early)
		b.answered(start, 0) // as in every round without an answer
		b.answered(start, c.answered)
		b.arrived(start, c.arrived)
		if got, reads := b.linger(start.Add(c.elapsed), c.writes); got != c.want || reads != c.reads {
			t.Errorf("%s: lingers %v (reads too: %v), want %v (%v)", c.name, got, reads, c.want, c.reads)
		}
	}
}

func TestBatcherDoesNotExtendTheLinger(t *testing.T) {
	start := time.Unix(1000, 0)
	var b batcher
	b.answered(start, 200)
	b.answered(start.Add(maxLinger-1), 200)
	end := start.Add(maxLinger)
	if got, _ := b.linger(end, 1); got != 0 {
		t.Errorf("a second answer adds %v", got)
	}
	b.answered(end, 1)
	if got, _ := b.linger(end, 1); got != 0 {
		t.Errorf("callers that never returned delay the next one by %v", got)
	}
}

// runBatcher models a second of writes with one request in flight. One call arrives in every
// gap, while fewer than callers are pending. It returns the last request's size and linger.
func runBatcher(callers int, gap, latency time.Duration) (batch int, linger time.Duration) {
	const step = 10 * time.Microsecond
	var b batcher
	var queued, flying int
	var answerAt time.Duration
	for at := time.Duration(0); at < time.Second; at += step {
		now := time.Unix(1000, 0).Add(at)
		if flying > 0 && at >= answerAt {
			b.answered(now, flying)
			flying = 0
		}
		if at%gap == 0 && queued+flying < callers {
			queued++
			b.arrived(now, 1)
		}
		if wait, _ := b.linger(now, queued); wait == 0 && flying == 0 && queued > 0 {
			batch, linger = queued, at-answerAt
			flying, queued, answerAt = queued, 0, at+latency
		}
	}
	return batch, linger
}

func TestCallersThatReturnInATrickleShareARequest(t *testing.T) {
	if batch, _ := runBatcher(256, 60*time.Microsecond, 10*time.Millisecond); batch < 240 {
		t.Errorf("a request has %d of 256 callers", batch)
	}
}

func TestOpenLoopLoadDoesNotInflateTheLinger(t *testing.T) {
	const unlimited, ms = 1 << 30, time.Millisecond
	for _, c := range []struct{ gap, latency, most time.Duration }{
		{10 * ms, 2 * ms, 8 * ms}, // the wait for the next call
		{ms, 4 * ms, ms / 2},
		{ms / 2, 4 * ms, 2 * ms},
		{ms / 4, 4 * ms, 3 * ms},
		{ms / 2, 80 * ms, shortLinger},
		{ms / 10, 4 * ms, shortLinger + 4*ms},
	} {
		if _, linger := runBatcher(unlimited, c.gap, c.latency); linger > c.most {
			t.Errorf("with a call every %v and a latency of %v, the linger is %v; want at most %v", c.gap, c.latency, linger, c.most)
		}
	}
}
