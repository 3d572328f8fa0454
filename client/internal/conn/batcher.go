package conn

import "time"

const (
	lingerPerCall = 100 * time.Microsecond // time allowed for each answered caller to return
	shortLinger   = 5 * time.Millisecond   // the limit for callers that do not return together, and for reads beside writes
	maxLinger     = 25 * time.Millisecond
	fullBatch     = 256 // operations that are worth a request of their own
)

// batcher decides when queued operations are sent.
//
// A request costs the replicas about the same however many operations it holds,
// and callers that are answered together tend to return together. After an
// answer the batcher therefore lingers until 15/16 of those callers have returned,
// a batch is full, or the linger time is over. A single caller never waits.
//
// Callers behind a gateway return slowly, so the linger can be longer for them. Waiting is of
// no use if calls arrive whether or not others were answered. The longer linger therefore
// counts only the answered calls in excess of those that arrived since the last linger, and exceeds
// shortLinger by at most the time since then, which under load is one latency.
type batcher struct {
	expected int // calls still to wait for; 0: no linger is running

	began    time.Time     // of the linger
	answers  int           // calls that have ended since then
	ended    time.Time     // of the previous linger
	early    int           // calls that arrived between ended and began
	duration time.Duration // of the linger, unless the callers return sooner
}

// answered records that n calls have ended. The limits of a running linger count from its start.
func (b *batcher) answered(now time.Time, n int) {
	if n == 0 {
		return
	}
	if b.expected == 0 {
		b.began, b.answers = now, 0
	}
	b.answers += n
	b.expected += n * 15 / 16
	short := min(time.Duration(b.answers)*lingerPerCall, shortLinger)
	long := min(time.Duration(b.answers-b.early)*2*lingerPerCall, shortLinger+min(b.began.Sub(b.ended), maxLinger-shortLinger))
	if b.duration = max(short, long); b.expected == 0 {
		b.end(now)
	}
}

// arrived records n new calls.
func (b *batcher) arrived(now time.Time, n int) {
	switch {
	case b.expected == 0:
		b.early += n
	case n < b.expected:
		b.expected -= n
	default:
		b.end(now)
	}
}

// linger returns how much longer to hold the queued writes, and whether reads wait with them.
// 0 means send now.
func (b *batcher) linger(now time.Time, writes int) (wait time.Duration, reads bool) {
	if b.expected == 0 {
		return 0, false
	}
	switch elapsed := now.Sub(b.began); {
	case elapsed >= b.duration || writes >= fullBatch:
	case elapsed < shortLinger:
		return min(b.duration, shortLinger) - elapsed, true
	default:
		return b.duration - elapsed, writes == 0
	}
	b.end(now)
	return 0, false
}

func (b *batcher) end(now time.Time) { *b = batcher{ended: now} }
