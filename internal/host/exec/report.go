package exec

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/attribution"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// Report is what a committed slot has done, for the parts of a replica on which no result depends. Execution
// only writes it. That of a tentative execution is dropped with its scratch copy.
//
// The lists are in the order of execution, and are bounded by the slot's cost. Amounts are cost units.
type Report struct {
	Uses      []Use
	Deferred  []DeferredWork
	Evictions []Eviction
	Limits    []ReachedLimit
	Due       DueWork

	// Touched are the hashes of the keyspaces in which the slot has written any row. One may occur several times.
	Touched []wire.Digest
}

// Use is a request that has run.
type Use struct {
	attribution.Use
	Request *message.Request
	Hash    wire.Digest // of its keyspace

	Operations   int   // that the machine has answered
	Extra        int   // its ExtraWork, without what it has spent on the parts of others
	ResultGrowth int64 // by how many bytes the cached results of its session have grown

	Metered  bool // its keyspace has a usage row; without that, the next two are false
	Resized  bool // it has changed the keyspace's size, or Reclaims
	Reclaims bool // it has begun the keyspace's deletion or defragmentation
}

// DeferredWork is a step of work whose request was answered earlier.
type DeferredWork struct {
	Keyspace []byte         // in which it was done; nil if it was done for the part of a transaction
	Client   auth.PublicKey // of that part
	Cost     int
	After    int // how many of the slot's Uses preceded it
}

// Eviction is a search for idle sessions of a client, to make room for a new one.
type Eviction struct {
	Client auth.PublicKey
	Cost   int
}

// ReachedLimit says that a client has reached a limit.
type ReachedLimit struct {
	Limit  control.Limit
	Client auth.PublicKey
}

// DueWork is what the steps of machine.Timed.Expire have done in a slot.
type DueWork struct {
	First     []byte // the keyspace of the first step; nil if there was none
	Written   uint64 // a checksum of the keys of the written rows, which adds up over slots; 0 if there were none
	Costliest int    // of the steps
	Skipped   bool   // a keyspace was left to other work, such as a split or its deletion
	GoesOn    bool   // the next slot continues the duePass

	// These are zero without a step.
	Now      int64 // by the clock of the due index
	StillDue bool  // something is due after the slot
}

// wrote squares the key's checksum, which is linear, so that neighbouring keys do not cancel out.
func (w *DueWork) wrote(key []byte) {
	sum := uint64(rowstore.Checksum(key))
	w.Written += sum*sum + 1
}

func (w *DueWork) stepped(keyspace []byte, cost int) {
	if w.First == nil {
		w.First = keyspace
	}
	w.Costliest = max(w.Costliest, cost)
}

// reportDue completes the DueWork of a slot, once the index is up to date.
func (x *Executor) reportDue(w *DueWork) {
	if w.First != nil {
		w.Now = x.authority().indexTime()
		w.StillDue = x.nextDue() != 0 && x.nextDue() <= w.Now
	}
}

// wrote notes the engine's key of a row. r is nil outside a slot.
func (r *Report) wrote(key []byte) {
	if r == nil {
		return
	}
	if hash, n := wire.Digest(key[1:]), len(r.Touched); n == 0 || r.Touched[n-1] != hash {
		r.Touched = append(r.Touched, hash)
	}
}

func (r *Report) deferred(w DeferredWork) {
	w.After = len(r.Uses)
	r.Deferred = append(r.Deferred, w)
}

func (r *Report) reached(limit control.Limit, client auth.PublicKey) {
	r.Limits = append(r.Limits, ReachedLimit{limit, client})
}

// reset lets go of the slot's requests, and keeps the lists' memory.
func (r *Report) reset() {
	clear(r.Uses)
	clear(r.Deferred)
	*r = Report{Uses: r.Uses[:0], Deferred: r.Deferred[:0], Evictions: r.Evictions[:0], Limits: r.Limits[:0],
		Touched: r.Touched[:0]}
}

// causes is what a request changes in a usage if it may cause work later.
type causes struct {
	bytes                int64
	deleting, defragment bool
}

func (u *usage) causes() causes {
	if u == nil {
		return causes{}
	}
	return causes{u.bytes, u.deleting, u.defragment}
}

// noteCauses compares a keyspace's usage with what it was before the request. u may be nil.
func (use *Use) noteCauses(u *usage, before causes) {
	after := u.causes()
	use.Metered, use.Resized = u != nil, after != before
	use.Reclaims = after.defragment && !before.defragment || after.deleting && !before.deleting
}
