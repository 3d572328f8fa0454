package contract

import (
	"slices"

	"github.com/tagma-db/tagma/internal/state/eventrow"
	"github.com/tagma-db/tagma/machine"
)

// probedEvents is how many of the newest events give their topics to a probe.
const probedEvents = 64

// probe calls the methods that operators and followers cause, on copies of the rows.
func (r *Reference) probe() {
	if len(r.rows) == 0 {
		return
	}
	last := r.lastStep().main.step.call
	call := bare(last)
	call.Time = last.Time
	r.do(shard, r.rows, bare(call))
	r.do(children, r.rows, bare(call))
	if reset := r.do(resetAccess, r.rows, bare(call)); reset.present {
		r.checkChange(reset)
	}
	r.probeFollowers(last)
	r.probeBump(call)
	r.probeFloor(call)
	r.probeRestore(r.probeDeletion(call), call)
}

// probeFollowers asks about the topics of the newest events, and about some that have none. It also asks in
// the last state that both releases can run, because a client may follow a topic before its version is enabled.
func (r *Reference) probeFollowers(call machine.Call) {
	topics := [][]byte{{}, {0xff, 0}, call.Op}
	if m, ok := publisherAt(r.main, call); ok {
		log, seen := eventrow.Log(m.EventLog().Prefix), 0
		(&draft{table: r.rows}).ScanBack(log.EventKey(0), log.GapsKey(), func(key, row []byte) bool {
			e, ok := log.DecodeEvent(key, row)
			if ok && !slices.ContainsFunc(topics, func(t []byte) bool { return string(t) == e.Topic }) {
				topics = append(topics, []byte(e.Topic))
			}
			seen++
			return seen < probedEvents
		})
	}
	r.follow(r.rows, call, topics)
	if r.Previous == nil || r.Previous.supports(call.MachineVersion) {
		return
	}
	for _, o := range slices.Backward(r.ordered) {
		if earlier := o.main.step.call; r.Previous.supports(earlier.MachineVersion) {
			r.follow(o.main.after, earlier, topics)
			return
		}
	}
}

// follow does what a replica does for a follower, with and without the right of a delegate.
func (r *Reference) follow(rows table, call machine.Call, topics [][]byte) {
	if !r.do(eventLog, nil, bare(call)).ok {
		return
	}
	for _, call.Op = range topics {
		for _, call.Delegate = range []bool{false, true} {
			r.do(mayFollow, rows, unordered(call))
		}
	}
}

// mustReach requires that a step leaves a Reader at a version or above it.
func (r *Reference) mustReach(least uint64, rec record, reason string) {
	if v := r.do(version, rec.after, bare(rec.step.call)); v.present && v.number < least && !r.Lenient {
		r.fail(wrongVersion, "%s leaves the version at %d, but %s needs at least %d.", rec.step, v.number, reason, least)
	}
}

func (r *Reference) probeBump(call machine.Call) {
	v := r.versionOf(r.rows, call)
	for _, b := range []machine.Bump{{By: 1000}, {To: v + 1_000_000_000, Compact: true}} {
		if rec := r.do(bump(b), r.rows, bare(call)); rec.present && v > 0 {
			r.mustReach(b.Next(v), rec, "Bump.Next")
			r.checkInvariant(rec)
		}
	}
}

// probeFloor repeats the keyspace's first write as it would run after a recovery that has lost the keyspace.
func (r *Reference) probeFloor(call machine.Call) {
	if _, ok := r.main.(machine.Bumper); !ok {
		return
	}
	for _, o := range r.ordered {
		if first := o.main; len(first.after) > 0 {
			call := first.step.call
			if m, inForce := publisherAt(r.main, call); m != nil && !inForce { // it must act as a release that may have been no Bumper
				return
			}
			if call.Floor = 1_000_000; r.versionOf(first.after, call) > r.versionOf(nil, call) {
				r.mustReach(call.Floor+1, r.do(first.step.method, nil, call), "Call.Floor in a keyspace that was never written")
			}
			return
		}
	}
}

// probeDeletion returns what is left of the keyspace once it is deleted.
func (r *Reference) probeDeletion(call machine.Call) table {
	rec := r.do(tombstone, r.rows, bare(call))
	if rec.key == nil {
		return nil
	}
	var alone table
	if at, found := r.rows.find(rec.key); found {
		alone = r.rows[at : at+1]
	}
	if again := r.do(tombstone, alone, bare(call)); !again.answer.equal(rec.answer) && !r.Lenient {
		r.fail(badTombstone, "Tombstone depends on other rows than %s.%s", quote(rec.key),
			rec.step.difference(side{"with them", rec.outcome}, side{"without them", again.outcome}))
	}
	rec.after = table{{rec.key, rec.result}}
	r.mustReach(r.versionOf(r.rows, call), rec, "a deleted keyspace")
	return rec.after
}

// probeRestore restores an older state over the tombstone, and the newest one into a new keyspace.
func (r *Reference) probeRestore(deleted table, call machine.Call) {
	if _, ok := r.main.(machine.Restorer); !ok {
		return
	}
	r.restore(r.ordered[len(r.ordered)/2].main.after, deleted, call)
	r.restore(r.rows, nil, call)
	call.Floor = machine.BumpTarget(call.Time) + 1_000_000
	r.restore(r.rows, deleted, call)
}

func (r *Reference) restore(backup, target table, call machine.Call) {
	loaded := r.do(restoreRows(backup), target, bare(call))
	if a, b := r.do(tombstone, target, bare(call)), r.do(tombstone, loaded.after, bare(call)); !a.answer.equal(b.answer) && !r.Lenient {
		r.fail(badTombstone, "RestoreRow changes what Tombstone returns.%s", a.step.difference(side{"before", a.outcome}, side{"after", b.outcome}))
	}
	finished := r.do(finishRestore, loaded.after, call)
	r.mustReach(max(r.versionOf(target, call), r.versionOf(backup, call), call.Floor)+1, finished, "a version above the tombstone's, the backup's and Call.Floor")
	if len(backup) > 0 {
		r.checkInvariant(finished)
	}
}
