package flow

// Limit describes a Bucket. It is separate so that many buckets can share one.
type Limit struct {
	Burst int64 // tokens in a full bucket
	Rate  int64 // tokens regained in one unit of time; at least 1
}

// Bucket is a token bucket. It admits work of any cost while one token is left and then goes
// into debt, so no message is too large to pass. The zero value is full at time 0.
type Bucket struct {
	spent int64
	at    uint64 // of the last refill
}

// Refill adds rate tokens for each unit of time up to now, and returns how many the bucket still
// lacks. A time before that of the last refill adds none.
func (b *Bucket) Refill(now uint64, rate int64) (spent int64) {
	elapsed := now - min(b.at, now)
	b.at += elapsed
	if elapsed > uint64(b.spent/rate) { // the product could overflow
		b.spent = 0
	} else {
		b.spent -= int64(elapsed) * rate
	}
	return b.spent
}

// Take refills the bucket and charges cost. If it is empty, Take charges nothing and reports false.
func (b *Bucket) Take(now uint64, l Limit, cost int64) bool {
	if b.Refill(now, l.Rate) >= l.Burst {
		return false
	}
	b.Charge(cost)
	return true
}

// Charge takes tokens as of the last refill, even from an empty bucket. A negative cost returns them.
func (b *Bucket) Charge(cost int64) { b.spent = max(b.spent+cost, 0) }

// Overdraw refills the bucket and charges cost even if it is empty. It returns how many tokens the
// bucket then lacks, which it caps at most so that the debt ends in bounded time.
func (b *Bucket) Overdraw(now uint64, rate, cost, most int64) (spent int64) {
	b.spent = min(b.Refill(now, rate)+cost, most)
	return b.spent
}
