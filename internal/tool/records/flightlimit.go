package records

import "time"

// The bounds of a flightLimit. The lower one leaves the other shards a share beside one that is paused.
const (
	minFlightCost = quietCost + shardCost
	maxFlightCost = 16 << 20
)

// flightLimit bounds the cost in flight to what the cluster has lately acknowledged within a target
// time. With more, the puts at the end of a slow link's queue would time out.
type flightLimit struct {
	target    time.Duration
	cost      int   // the limit
	delivered int64 // cost of all batches that have ended
}

// departure is the state of a flightLimit when a batch was sent.
type departure struct {
	at        time.Time
	delivered int64
}

func newFlightLimit(timeout time.Duration) flightLimit {
	return flightLimit{target: timeout / 4, cost: minFlightCost}
}

func (f *flightLimit) sent() departure { return departure{time.Now(), f.delivered} }

// ended learns the rate from all that was delivered while a batch was in flight.
func (f *flightLimit) ended(d departure, cost int) {
	f.delivered += int64(cost)
	rate := float64(f.delivered-d.delivered) / max(time.Since(d.at), time.Millisecond).Seconds()
	f.cost = int(min(max(rate*f.target.Seconds(), minFlightCost), maxFlightCost))
}
