package model

import "time"

// timeBound is how much earlier than its call the cluster may date a renewal, with the default parameters.
const timeBound = time.Second

// Lease records what the holder of a lease was promised. It needs the clock that the nodes have.
type Lease struct {
	TTL     time.Duration
	Renewed time.Time // when the newest acknowledged grant or renewal was called
}

// CheckEnded judges an answer, just received, that the lease or one of its keys is gone.
func (l Lease) CheckEnded() error {
	if age := time.Since(l.Renewed); age < l.TTL-timeBound {
		return Durability.Violated("a lease with a TTL of %v has ended %v after its renewal", l.TTL, age)
	}
	return nil
}
