package console

import (
	"hash/maphash"
	"net/netip"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/flow"
)

// An address may fail to log in attemptBurst times at once, and then once per attemptInterval.
// A user has twice the burst, so that one address cannot use it up.
const (
	attemptBurst    = 10
	attemptInterval = 6 * time.Second
	attemptBuckets  = 4096
)

// attempts limits the rate of failed logins by address and by user. Names share a fixed number
// of token buckets by a secret hash, so that made-up names cost no memory and reset no limit.
// An attempt costs as many tokens as attemptInterval has nanoseconds.
type attempts struct {
	seed maphash.Seed

	mu                sync.Mutex
	began             time.Time // the buckets' time 0
	byAddress, byUser [attemptBuckets]flow.Bucket
	// known has the last successful login that falls into each bucket. The user's limit does
	// not apply to it, so that guessing elsewhere does not lock the user out.
	known [attemptBuckets]attempt
}

// attempt is a login from a network.
type attempt struct {
	user    string
	network netip.Prefix
}

// attemptFrom counts the addresses of an IPv6 subnet as one, because one host may have them all.
func attemptFrom(remote, user string) attempt {
	from, _ := netip.ParseAddrPort(remote) // all that are not IP addresses count as one
	address := from.Addr().Unmap()
	network, _ := address.Prefix(min(address.BitLen(), 64))
	return attempt{user, network}
}

// begin charges the buckets of an attempt. If one is empty, it returns how long to
// wait. Otherwise the caller calls succeeded after a correct password, which returns the tokens.
func (a *attempts) begin(x attempt, now time.Time) (succeeded func(), wait time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.began.IsZero() {
		a.began = now
	}
	known := &a.known[maphash.Comparable(a.seed, x)%attemptBuckets]
	buckets := []*flow.Bucket{&a.byAddress[maphash.Comparable(a.seed, x.network)%attemptBuckets]}
	if *known != x {
		buckets = append(buckets, &a.byUser[maphash.String(a.seed, x.user)%attemptBuckets])
	}
	for i, b := range buckets {
		burst, spent := time.Duration(attemptBurst*(1+i)), b.Refill(uint64(max(0, now.Sub(a.began))), 1)
		wait = max(wait, time.Duration(spent)-(burst-1)*attemptInterval)
	}
	if wait > 0 {
		return nil, wait
	}
	for _, b := range buckets {
		b.Charge(int64(attemptInterval))
	}
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		*known = x
		for _, b := range buckets {
			b.Charge(-int64(attemptInterval))
		}
	}, 0
}
