package records

import (
	"context"
	"math/bits"
	"sync"
	"time"

	"github.com/tagma-db/tagma/kv"
)

const (
	// putsPerLease bounds the keys that expire in one revision, and that a permission check reads.
	putsPerLease = 256
	// maxOpenLeases bounds the memory of a leasePool to about 20 MB.
	maxOpenLeases = 1 << 16
	// A key may outlive its time by what it has left divided by slackDivisor, but from 1 s to maxSlackSeconds.
	slackDivisor    = 100
	maxSlackSeconds = 3600
)

// GrantFunc grants a lease in the keyspace or shard that holds a key.
type GrantFunc func(ctx context.Context, key []byte, ttlSeconds int64) (id int64, _ error)

// leaseScope is what the keys that share a lease have in common.
type leaseScope struct {
	shard int
	end   int64 // Unix time
}

// sharedLease is a lease that nobody renews, so after a split each half expires its copy on time.
type sharedLease struct {
	puts int                   // guarded by leasePool.mu
	id   func() (int64, error) // grants it at the first call
}

// leasePool lets keys that expire at about the same time share a lease. The zero value is ready to use.
type leasePool struct {
	mu   sync.Mutex
	open map[leaseScope]*sharedLease // at most maxOpenLeases
}

// leaseEnd rounds a time up to a multiple of a power of two seconds, on which nearby times agree.
func leaseEnd(expires, now time.Time) int64 {
	end := expires.Add(time.Second - 1).Unix()
	slack := min(max((end-now.Unix())/slackDivisor, 1), maxSlackSeconds)
	step := int64(1) << (bits.Len64(uint64(slack)) - 1)
	return (end + step - 1) / step * step
}

// take returns the lease for one put. If it is a new one, it will be granted by grant.
func (p *leasePool) take(scope leaseScope, grant func(ttlSeconds int64) (int64, error)) (_ *sharedLease, isNew bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	lease := p.open[scope]
	if isNew = lease == nil || lease.puts >= putsPerLease; isNew {
		if p.open == nil || len(p.open) >= maxOpenLeases {
			p.open = map[leaseScope]*sharedLease{}
		}
		lease = &sharedLease{id: sync.OnceValues(func() (int64, error) { return grant(min(scope.end-time.Now().Unix(), kv.MaxTTL)) })}
		p.open[scope] = lease
	}
	lease.puts++
	return lease, isNew
}

// discard keeps further puts from a lease that has failed.
func (p *leasePool) discard(lease *sharedLease) {
	p.mu.Lock()
	defer p.mu.Unlock()
	lease.puts = putsPerLease
}
