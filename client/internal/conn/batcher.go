package conn

import "time"

const (
	lingerPerCall = 100 * time.Microsecond // time allowed for each answered caller to return
	maxLinger     = 5 * time.Millisecond
	fullBatch     = 128 // operations that are worth a request of their own
)

// batcher decides when queued operations are sent.
//
// A request costs the replicas about the same however many operations it holds,
// and callers that are answered together tend to return together. After an
// answer the batcher therefore lingers until three quarters of those callers
// have returned, a batch is full, or the linger time is over. A single caller
// never waits.
type batcher struct {
	expected int       // calls still to wait for
	deadline time.Time // end of the linger, while expected > 0
}

// answered records that n calls have ended. It never extends a running linger.
func (b *batcher) answered(now time.Time, n int) {
	if b.expected == 0 {
		b.deadline = now.Add(min(time.Duration(n)*lingerPerCall, maxLinger))
	}
	b.expected += n * 3 / 4
}

// arrived records n new calls.
func (b *batcher) arrived(n int) { b.expected = max(b.expected-n, 0) }

// linger returns how much longer to hold the queued operations; 0 means send now.
func (b *batcher) linger(now time.Time, queued int) time.Duration {
	if b.expected > 0 && queued < fullBatch && now.Before(b.deadline) {
		return b.deadline.Sub(now)
	}
	b.expected = 0
	return 0
}
