package exec

import (
	"crypto/sha256"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/machine"
)

// This file is one group's work in a staged restore, which replaces a keyspace or a table with a backup while
// the cluster runs.
//
// A table's shards lie in several groups. If each replaced its data on its own, a transaction or a snapshot
// could see old shards beside restored ones [I21], and a restore that failed halfway would have destroyed data.
// So the backup's pages are first uploaded beside the live data (staging.go). The directory in group 0 then
// runs a two-phase commit: it gives the groups one task for each phase, and begins the next phase when all have
// reported.
//
//  1. Checking: the "plan" is the signed list of the backup's keyspaces. The group waits until each of its
//     keyspaces in the plan has all its pages, and "enlists" it, which marks it as part of the restore. It also
//     enlists "surplus" shards, which the table has but the backup lacks.
//  2. Closing: enlisted keyspaces refuse new parts of transactions. Once none of them in this group has a lock
//     left, they are all "closed" together, and serve no data. A second task checks the restore's "premise", if
//     it has one: that the target is still empty, or that its access rules are unchanged. If that is false, the
//     group objects, and the directory cancels.
//  3. Switching: the directory has decided. Each keyspace replaces its rows with the pages, and serves again.
//     Surplus shards are deleted.
//
// Until Switching, the restore can be cancelled, and the keyspaces then serve their old data again. Each slot
// does a bounded amount of the work and stores its progress in replicated rows, so other keyspaces are served
// meanwhile, and a restart loses nothing.
//
// For example, a table has shard A in group 1 and shard B in group 2. Group 1 closes A at once, while B still
// has a lock. If the lock ends, group 2 closes B, and both switch. A may then serve restored data while B is
// still closed, but never while B serves old data. If the lock stays for 30 s, the directory cancels, and both
// shards keep their data.
//
// See docs/internals/protocol/restores.md.

var restoreTaskKey = []byte{group.RowRestore}

// refusesParts reports whether a staged restore keeps new transactions from a keyspace. A
// recovered group has no task at first, and must assume that the restore was decided.
func (u *usage) refusesParts(s *group.State) bool {
	if !u.enlisted {
		return false
	}
	task, _ := s.Restore()
	return task.Phase != directory.RestoreChecking && task.Phase != directory.RestoreCancelled
}

// closed reports whether a keyspace must not serve its data, because another shard of its table
// may already serve restored data [I21].
func (u *usage) closed(s *group.State) bool {
	if !u.refusesParts(s) {
		return false
	}
	task, pending := s.Restore()
	return task.Phase != directory.RestoreClosing || !pending || task.Premise != directory.NoPremise
}

// hidden reports whether the machine must not see a keyspace, because it is closed or being deleted. It reads
// the stored usage row, so this slot's changes count only after saveUsage.
func (t *tracked) hidden(keyspace []byte, s *group.State) bool {
	u := t.storedUsage(keyspace)
	return u.deleting || u.closed(s)
}

// endsLocks reports whether a closed keyspace answers an operation all the same. It refuses parts
// and takes cancellations, or the locks of other shards would last until their deadlines.
func endsLocks(m machine.Machine, call machine.Call) bool {
	x, ok := m.(twophase.Machine)
	return ok && x.LeavesOutcome(call.Op) && known(m, call.Protocol, call.Op)
}

// restoreProgress is how far a group is with a directory.RestoreTask.
type restoreProgress struct {
	task     uint64
	complete int    // keyspaces that the check has found with all their pages
	cursor   []byte // of the check: a row's key; of the closing: the last keyspace that has passed
	waiting  bool   // for something that only a request can bring, so empty slots would not help

	accessFrom []byte // see accessHasher
	accessSum  wire.Digest
}

func (p *restoreProgress) Code(c *codec.Coder) {
	codec.Numbers(c, &p.task)
	codec.Numbers(c, &p.complete)
	c.Bytes(&p.cursor, maxRowKey)
	c.Bools(&p.waiting)
	c.Bytes(&p.accessFrom, maxRowKey)
	codec.Hash(&p.accessSum, c)
}

func (c *controlled) restoreProgress(e *group.Env) (p restoreProgress) {
	if raw, ok := e.Control.Get(restoreTaskKey); ok {
		codec.MustDecode(raw, &p)
	}
	if task, _ := c.state.Task(); p.task != task.Number {
		return restoreProgress{task: task.Number}
	}
	return p
}

// restoreWaits reports whether the group's task is a restore that has nothing to do.
func (c *controlled) restoreWaits() bool {
	_, pending := c.state.Restore()
	return pending && c.restoreProgress(c.x.Env()).waiting
}

// restoreTask is one slot's work on a directory.RestoreTask.
type restoreTask struct {
	directory.RestoreTask
	restoreProgress
	c       *controlled
	t       *tracked
	changed [][]byte
}

// runRestore takes one step, and returns the keyspaces whose versions or due times it has changed.
func (c *controlled) runRestore(t *tracked, order directory.RestoreTask) (changed [][]byte) {
	r := &restoreTask{RestoreTask: order, restoreProgress: c.restoreProgress(t.env), c: c, t: t}
	r.waiting = false
	done := false
	for budget := t.restoreBudget(); !done && !r.waiting && budget.left(); {
		switch order.Phase {
		case directory.RestoreChecking:
			done = r.check()
		case directory.RestoreClosing:
			if order.Premise == directory.NoPremise {
				done = r.drain()
			} else {
				done = r.checkPremise()
			}
		default:
			done = r.conclude()
		}
	}
	if c.state.Worked(done); done {
		t.env.Control.Delete(restoreTaskKey)
	} else {
		t.env.Control.Set(restoreTaskKey, codec.Encode(&r.restoreProgress))
	}
	return r.changed
}

// check enlists the next keyspace of the plan, if it has all its pages. After the last, it looks
// for the table's other shards.
func (r *restoreTask) check() (done bool) {
	grant := r.c.state.Policy.Staging()
	if grant.ID != r.ID {
		r.waiting = true
		return false
	}
	if r.complete == r.Keyspaces {
		return !grant.Table || r.survey(grant)
	}
	from, to := uploadsOf(r.ID)
	r.waiting = true
	if keyspace := r.c.firstStaged(r.t, from, to); keyspace != nil {
		if s := r.t.staging(keyspace); s.ID == r.ID && s.Stage == control.Loading && s.Link.IsZero() {
			r.enlist(s, false)
			r.complete, r.waiting = r.complete+1, false
		}
	}
	return false
}

// enlist makes a keyspace take part in the restore. Backups treat that like a prepared part of a transaction,
// so a backup with whole transactions has the state either before or after the switch.
func (r *restoreTask) enlist(s *staging, surplus bool) {
	s.update(func() { s.ID, s.Stage, s.enlisted, s.surplus = r.ID, control.Loading, true, surplus })
	r.c.state.NotePart(r.t.env)
}

// survey enlists the group's next keyspace if it is a shard of the table that the plan lacks.
func (r *restoreTask) survey(grant directory.RestoreGrant) (done bool) {
	if r.cursor == nil {
		r.cursor = []byte{spacePartition}
	}
	r.t.cost += seekCost
	hash, found := r.t.nextKeyspace(r.cursor)
	if !found {
		return true
	}
	_, r.cursor = r.t.scopeOf(hash, partMachine).bounds(nil, nil)
	if isInternal(hash) {
		return false
	}
	if u := r.t.readUsage(hash); grant.Replaces(u.name) && (u.bytes > 0 || u.deleting || u.transacts) && !u.unborn && r.c.x.Serves(u.name) {
		if s := r.t.staging(u.name); s.ID != r.ID {
			r.enlist(s, true)
		}
	}
	return false
}

// drain moves the cursor past the next enlisted keyspace if that has no locks, and otherwise waits. The
// keyspace refuses new parts, so it cannot become locked again.
func (r *restoreTask) drain() (done bool) {
	keyspace := r.c.nextEnlisted(r.t, r.cursor)
	if keyspace == nil {
		return true
	}
	if l := r.t.commits.ledger(r.t.usageOf(sha256.Sum256(keyspace)), false); l != nil && l.Locked() {
		r.waiting = true
	} else {
		r.cursor = keyspace
	}
	return false
}

// accessHasher is a machine for which directory.SameAccess can hold. See kv.Machine.HashAccess.
type accessHasher interface {
	HashAccess(rows machine.Rows, from []byte, sum wire.Digest) ([]byte, wire.Digest)
}

// checkPremise checks the premise for the next closed keyspace, or continues doing so. If it is false, the
// group reports an objection, and waits for the directory to cancel the restore.
func (r *restoreTask) checkPremise() (done bool) {
	keyspace := r.c.nextEnlisted(r.t, r.cursor)
	if keyspace == nil {
		return true
	}
	s, holds := r.t.staging(keyspace), false
	switch m, hashes := r.c.x.Machine.(accessHasher); {
	case r.Premise == directory.EmptyTarget:
		k := r.t.describeKeyspace(s.hash)
		holds = k.Bytes == 0 || k.Deleting
	case s.surplus: // if a split has created it, the check of its parent detects that
		holds = true
	case hashes && !r.t.deleting(keyspace):
		next, sum := m.HashAccess(r.t.scope(keyspace, partMachine), r.accessFrom, r.accessSum)
		if len(next) > 0 {
			r.accessFrom, r.accessSum = next, sum
			return false
		}
		holds = sum == s.access
	}
	if holds {
		r.cursor, r.accessFrom, r.accessSum = keyspace, nil, wire.Digest{}
	} else {
		r.waiting = true
		r.c.state.Object()
	}
	return false
}

// conclude does the next piece of work on the first enlisted keyspace: it switches it to the backup, or
// releases it if the restore was cancelled. A keyspace that has begun to switch goes on whatever the task says,
// because a recovery may have lost the decision.
func (r *restoreTask) conclude() (done bool) {
	keyspace := r.c.nextEnlisted(r.t, nil)
	if keyspace == nil {
		return true
	}
	t, s := r.t, r.t.staging(keyspace)
	r.changed = append(r.changed, keyspace)
	switch state := t.restoreState(s.hash); {
	case state.ID == s.ID && state.Unfinished():
		r.replace(s, state)
	case r.Phase != directory.RestoreSwitching || s.ID != r.ID:
		s.release()
	case s.surplus:
		t.cancelRestore(s.hash)
		t.deleteKeyspace(r.c.x.Machine, s.hash)
		t.trail.Add(trail.Event{Kind: trail.KeyspaceDeleted, Keyspace: keyspace})
		s.release()
	default:
		t.setRestoreState(s.hash, control.RestoreState{ID: s.ID, Plan: s.Plan, Stage: control.Clearing})
		t.metered(keyspace).DeleteKeyspace()
		s.merged = nil
		s.save()
	}
	return false
}

// replace deletes some more of the old rows or, once that is done, restores the next page. A page whose rows
// were all stored already is deleted only later, by discard, so that the store does not compact during the
// switch.
func (r *restoreTask) replace(s *staging, state control.RestoreState) {
	t, m := r.t, r.c.x.Machine.(machine.Restorer)
	if state.Stage == control.Clearing {
		t.deleteKeyspace(m, s.hash)
		return
	}
	u := t.usageOf(s.hash)
	if state.Pages == 0 { // a deletion does not count what it leaves
		u.bytes, u.counted, u.cursor, u.discarded = 0, false, nil, false
	}
	u.count(t)
	if state.Pages == s.Pages {
		if _, complete := s.merge(r.c.x.Machine, nil, true); !complete || !u.counted {
			return
		}
		t.finishRestore(m, r.c.orderedCall(t, &message.Request{Keyspace: s.name}), state)
		s.release()
		r.c.state.Switched()
		return
	}
	var page control.RestorePage
	raw, ok := s.rows().Get(stagedPageKey(state.Pages))
	if !ok && t.store.Err() != nil {
		r.waiting = true // the replica is about to stop
		return
	}
	codec.MustDecode(raw, &page)
	equal, complete := s.merge(r.c.x.Machine, page, false)
	if !complete {
		return
	}
	if len(equal) < len(page) {
		s.rows().Delete(stagedPageKey(state.Pages))
	}
	s.restoreMerged(r.c.x.Machine, page, equal)
	state.Pages++
	t.setRestoreState(s.hash, state)
}
