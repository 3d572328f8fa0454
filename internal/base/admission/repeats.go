package admission

import (
	"time"

	"github.com/tagma-db/tagma/internal/base/flow"
)

// exemptEvery is below the interval at which the shortest lease is renewed.
const exemptEvery = 500 * time.Millisecond

// A correct client repeats a request after 0.1 s, 0.2 s more, and so on up to every 2 s. One connection may have
// thousands of sessions, which all do that when the group is slow (overload.TestClientWithManyKeyspacesIsNoFlood).
// So each request that a replica takes earns its key some repeats. They are the key's, because a backup may fetch a
// request before it has read the client's own copy (overload.TestCorrectClientsOfAnyShape).
const (
	// repeatsEach covers a wait of 9 s, which is beyond a client's default timeout. A hostile key may spend
	// them on false signatures, but still gets only its turn, and no more than its share of valid requests.
	repeatsEach = 8
	// maxRepeats covers the requests that a replica can hold. It bounds the burst that a key can save up for.
	maxRepeats = repeatsEach * maxInFlight
)

// patience lets each connection repeat a few requests for ever, as during an outage. Its unit of time is the second.
var patience = flow.Limit{Burst: 8, Rate: 1}

// repeats is how many useless requests a key has earned, up to maxRepeats.
type repeats int

func (r *repeats) earn() { *r = min(*r+repeatsEach, maxRepeats) }

// spend reports whether a useless request has been earned. Its bytes count as in its cost, and correct clients rarely repeat long ones.
func (r *repeats) spend(request Call) bool {
	cost := repeats(1 + len(request.Frame.Raw())/requestCost)
	if *r < cost {
		return false
	}
	*r -= cost
	return true
}

// Connection is what the Scheduler remembers of one connection. The driver keeps it, and begins with the zero value.
type Connection struct {
	exemptAt time.Time   // when it last had a renewal exempted from its key's share
	unearned flow.Bucket // see patience
}

// exempts reports whether a renewal need not wait for the share of its key.
func (c *Connection) exempts(now time.Time) bool {
	if now.Sub(c.exemptAt) < exemptEvery {
		return false
	}
	c.exemptAt = now
	return true
}

// forgives reports whether the useless requests that its key has not earned are within patience.
func (c *Connection) forgives(now time.Time) bool {
	return c.unearned.Take(uint64(now.Unix()), patience, 1)
}
