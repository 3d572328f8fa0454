package host

import (
	"github.com/tagma-db/tagma/internal/host/local"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// DiskFull says whether the disk is. While it is, or f+1 disks are, requests of clients
// that would write are not taken in here; what the others order is executed all the same,
// since the state follows from the order alone. A primary hands over. It
// reports whether that is new.
func (h *Host) DiskFull(full bool) (changed bool) {
	changed, h.full = full != h.full, full
	if changed && full {
		h.step(pbft.DiskStall{})
	}
	if changed {
		h.emptyDrops, h.withdrawals = 0, 0
		h.step(pbft.LinkUp{Peer: message.ToAll}) // tells them
	}
	return changed
}

// Full implements pbft.Judge.
func (h *Host) Full() bool { return h.full }

// maxEmptyDrops bounds the requests to drop an empty keyspace that a replica takes while
// disks are full. Each leaves a session and a tombstone, about 500 bytes.
const maxEmptyDrops = 4096

// maxWithdrawals likewise bounds the sessions that are opened in empty keyspaces only to withdraw
// a refused request. Without its withdrawal, a client cannot know that the request will never execute.
const maxWithdrawals = 4096

// grows reports whether a request must be turned away while disks are full.
func (h *Host) grows(q *message.Request) bool {
	growth := h.local.Growth(q)
	if growth == local.EmptyDrop && h.emptyDrops < maxEmptyDrops {
		h.emptyDrops++
		return false
	}
	if growth == local.Withdrawal && h.withdrawals < maxWithdrawals {
		h.withdrawals++
		return false
	}
	return growth != local.NoGrowth || !h.outcomes.admit(h.local.Outcomes(q), h.wall)
}

// maxOutcomes bounds the parts and cancellations that a replica takes in each twophase.Retention while
// disks are full. Each leaves a row of 76 bytes. Refusing all would keep locks in other groups until their deadlines.
const maxOutcomes = 1 << 17

// outcomeLimiter enforces maxOutcomes.
type outcomeLimiter struct {
	period   int64 // of the local clock
	admitted int   // in that period
}

func (l *outcomeLimiter) admit(count int, wallMillis int64) bool {
	if period := wallMillis / twophase.Retention; period != l.period {
		*l = outcomeLimiter{period: period}
	}
	if l.admitted+count > maxOutcomes {
		return false
	}
	l.admitted += count
	return true
}
