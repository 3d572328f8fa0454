package node

import (
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
)

// copyMeter implements flow.Meter.
type copyMeter struct{ node *Node }

func (m copyMeter) Micros() int64 { return time.Since(m.node.began).Microseconds() }

// LinkMicros needs the loop lock. Each link costs a system call, so it reads only the newest ones.
func (m copyMeter) LinkMicros(key [32]byte) int64 {
	const maxLinks = 16
	var busy time.Duration
	if x := m.node.peers.nodes[key]; x != nil && x.dialed != nil {
		busy = x.dialed.Traffic().Out.Busy
	}
	links := m.node.peers.acceptedFrom(key)
	for _, l := range links[max(len(links)-maxLinks, 0):] {
		busy += l.Traffic().Out.Busy
	}
	return busy.Microseconds()
}

const copyLogInterval = 30 * time.Second

// logCopy logs the progress of a long state transfer.
func (r *replica) logCopy(now time.Time) {
	if now.Sub(r.copyLoggedAt) < copyLogInterval {
		return
	}
	r.copyLoggedAt = now
	c := r.node.core.Copy(r.first.Group)
	if c.Bytes == 0 {
		return
	}
	log := r.log.With("bytes", c.Bytes, "bytes_per_second", c.BytesPerSecond)
	if c.TotalBytes > c.Bytes {
		log = log.With("total_bytes", c.TotalBytes)
	}
	if c.SecondsLeft > 0 {
		log = log.With("time_left", time.Duration(c.SecondsLeft)*time.Second)
	}
	log.Info("copying the group's state")
}

func collectCopy(s series, c control.Copy) {
	s.gauge("tagma_copy_bytes", "Bytes that the current state transfer has copied, also on a node that is about to join; 0 if there is none.", float64(c.Bytes))
	s.gauge("tagma_copy_remaining_seconds", "Estimated time until the replica has caught up; 0 if it is unknown.", float64(c.SecondsLeft))
}
