package cluster

import "github.com/tagma-db/tagma/internal/cluster/directory"

// restoreSteps are the steps at which the restores campaign crashes nodes.
var restoreSteps = []string{"restore switching", "page staged", "restore waiting for other changes", "restore checking its rows",
	"restore closing its target", "keyspaces closed", "keyspace replaced", "restore finished", "restore cancelled"}

func threeOverlapping(w *world) setup {
	s := overlapping("move-page-bytes", "8KiB")
	s.groups = append(s.groups, w.random.Perm(5)[:4])
	return s
}

// restores replaces a bank beside its transfers, under random faults. A shard may move meanwhile,
// and the operator may cancel at any time.
func restores(w *world) {
	s, aim := threeOverlapping(w), w.aimOf(restoreSteps)
	s.skew, w.hostile.left = pick[millis](w, 0, 50, 400), hostileSteps/4
	r := w.newRestoration(s)
	if w.unscripted || w.oneIn(2) {
		w.corrupt(w.random.IntN(5))
	}
	w.startFaults(restoreSteps)
	w.net.drop = r.meddle(pick(w, 20, 100))
	w.command(&r.command)
	r.tellers[0].run(3, 100, r.tellers[0].step)
	r.uploadAll(r.planned...)
	if k := pick(w, r.planned[1], r.planned[2], r.surplus); aim == "restore waiting for other changes" || w.oneIn(3) {
		w.move(k, (k.owner.id+1)%3)
		w.sleep(pick[millis](w, 0, 100, second))
	}
	if w.oneIn(2) {
		r.newTeller().provokeFence(pick(w, r.accounts...))
	}
	for _, t := range []*teller{r.newTeller(), r.newTeller()} {
		w.skipDraw(3)
		t.run(8, pick[millis](w, 10, 100), t.step)
	}
	if w.oneIn(2) {
		rogue{r.newTeller()}.lock(pick(w, r.accounts...), w.between(second/4, 2*second))
	}
	r.steer(directory.CompleteRestore)
	if aim == "restore cancelled" || w.oneIn(5) {
		w.sleep(w.between(0, 300))
		r.steer(directory.CancelRestore)
	}
	r.awaitEnd()
	r.audit()
}

// abandonedUpload: a restore whose uploader stops, or calls it complete without a shard or a page,
// cancels itself. The bank serves throughout, and the groups wait without ordering slots.
func abandonedUpload(w *world) {
	r := w.newRestoration(threeOverlapping(w))
	for round := range 3 {
		w.command(&r.command)
		r.uploadAll(r.planned[:3]...)
		for step := range round {
			r.upload(step, r.planned[3])
		}
		r.steer([...]directory.RestoreAction{directory.CompleteRestore, directory.RenewRestore, directory.CompleteRestore}[round])
		w.sleep(2 * second)
		r.tellers[0].run(3, 10, r.tellers[0].pay)
		w.within(10*second, "transfers beside the upload", r.idle)
		slots := w.Coverage["slots"]
		w.within(directory.RestoreIdleLimit, "the cancellation", func() bool { return !w.truth.dir.Restore.Running() })
		w.require(r.phase == directory.RestoreCancelled, "restore: an incomplete one is %s", r.phase)
		w.require(w.Coverage["slots"] < slots+200, "I10: a waiting restore has taken %d slots", w.Coverage["slots"]-slots)
		r.awaitEnd()
	}
	r.audit()
}

// stuckRestore: a lock that does not end cancels a restore, and the closed shards serve again. In a
// second attempt it ends in time, and what has waited at the closed shards runs on the restored data.
func stuckRestore(w *world) {
	r := w.newRestoration(apart())
	t := r.tellers[0]
	for _, want := range []directory.RestorePhase{directory.RestoreCancelled, directory.RestoreFinished} {
		w.command(&r.command)
		r.uploadAll(r.planned...)
		r.blockDecisions()
		t.commitHalf(t.between(0, 2, 2*second))
		r.steer(directory.CompleteRestore)
		w.sleep(3 * second)
		t.transact(t.between(4, 6, 5*second), never, nil)
		w.within(second, "closed shards to refuse a transfer", r.idle)
		w.require(r.phase == directory.RestoreClosing && !t.signed[len(t.signed)-1].prepared(), "I20: a restore that is %s has let a transfer pass", r.phase)
		t.put(r.memos[0], nil)
		t.read(r.planned[2], accountKeys, nil)
		w.sleep(2 * second)
		w.require(t.open == 2, "I21: a closed shard has answered")
		if want == directory.RestoreCancelled {
			w.within(directory.RestoreCloseLimit, "the shards to serve again", r.idle)
		}
		r.drain()
		r.awaitEnd()
		w.require(r.phase == want, "restore: it is %s, not %s", r.phase, want)
	}
	r.audit()
}
