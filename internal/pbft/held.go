package pbft

import (
	"slices"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Held reports the size and the limit of each buffer that remote input can grow [I7].
func (r *Replica) Held(tell func(what string, have, most int)) {
	store := r.store.Usage()
	n, log, late := int(r.n), int(r.p.Log), store.ArchiveLimit
	tell("pending requests", len(r.pool.byKey), r.p.PendingCount+n)
	tell("pending requests by arrival", len(r.pool.order), 2*(r.p.PendingCount+n)+2)
	tell("bytes of pending requests", r.pool.quota.total.size, r.p.PendingSize+n*message.RequestCeiling)
	// No peer has an allowance of its own: a stored request is pending, is named by one of the
	// batches below, or was discarded. Discarded bytes above Params.ClientSize cause a sweep.
	tell("bytes of stored requests", store.RequestBytes, r.pool.quota.total.size+r.store.BodyBytes()+r.pool.discarded)
	tell("view-changes fetched for a new-view", len(r.views.fetched), r.n.Quorum())
	tell("announced requests not held", slices.Max(r.offers.unheld), maxOffers)
	tell("reads that wait", len(r.reads.waiting), r.p.PendingCount)
	tell("early batches", store.Early, 2*int(r.p.Window))
	// Of each slot what two views propose, what was prepared and what committed;
	// what the view-changes and statuses of all others name, and what one who
	// catches up has executed since the last stable checkpoint.
	tell("batches", store.Batches, (4+n)*log+n*message.MaxClaims+2*int(r.p.Window)+late)
	tell("executed slots", store.Archived, late+2*log)
	// While one sync lasts: a vote and a certificate of each slot that a new view fixed
	// and of those that the window takes in behind them, L executions, and of each
	// interval a checkpoint and its certificate.
	tell("records whose sync matters", len(r.wal.awaits), 3*log+2*int(r.p.Window)+2*(log/int(r.p.Interval)+2))
	for i := range r.pacer.paths {
		tell("frames repeated to one replica", len(r.pacer.paths[i].repeats), maxRepeats)
	}
	for _, list := range r.watermarks.early {
		tell("early votes of one replica", len(list), r.maxEarlyVotes())
	}
	for _, list := range r.checkpoints.votes {
		tell("checkpoints of one replica", len(list), log/int(r.p.Interval)+2)
	}
}
