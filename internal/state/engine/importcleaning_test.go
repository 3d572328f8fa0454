package engine

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/state/storage"
)

// Every slot of this history rewrites most leaves, so the imports never get cheaper.
func TestEndlessImportsFillNoDisk(t *testing.T) {
	slots := history(1, 120, 2000)
	versions := servedVersions(t, slots)
	for name, restarts := range map[string]bool{"one process": false, "a restart after each import": true} {
		store := storage.NewMemRows()
		r, peak, state := reopen(t, slots, store, 1), 0, 0
		for i, v := range versions {
			r.fetch(v, -1)
			peak = max(peak, r.treeBytes())
			if i%8 == 0 {
				fresh := reopen(t, slots, storage.NewMemRows(), 1)
				fresh.fetch(v, -1)
				state = max(state, fresh.treeBytes())
			}
			if restarts {
				r = reopen(t, slots, store, 1)
			}
		}
		if peak > 4*state {
			t.Errorf("%s: after %d imports of trees of %d bytes, the segments have taken %d", name, len(versions), state, peak)
		}
		r.fetch(versions[len(versions)-1], -1)
		r.whole()
	}
}

func TestImportResumesAfterAPowerLossAtEachStepOfCleaning(t *testing.T) {
	slots := history(1, 24, 2000)
	versions := servedVersions(t, slots)
	disk := vfs.NewCrashableMem()
	store := must(openPebble(disk))
	r, steps := reopen(t, slots, store, 1), 0
	for _, v := range versions[len(versions)-5:] {
		r.fetch(v, -1)
		for ; r.NeedsCleaningBetweenImports(); steps++ {
			r.CleanBetweenImports()
			r.work(-1)
			must(store.Flush())
			crashed := must(openPebble(disk.CrashClone(vfs.CrashCloneCfg{})))
			restarted := reopen(t, slots, crashed, 1)
			if compared := restarted.fetch(v, -1); compared > v.trees.changes.Rows { // those are always compared
				t.Errorf("after step %d, %d rows are compared again", steps, compared)
			}
			restarted.whole()
			restarted.stop()
			closeStore(t, crashed)
		}
	}
	if steps < 10 {
		t.Errorf("cleaning took only %d steps", steps)
	}
	closeStore(t, store)
}

func TestUnfinishedImportIsNotCleaned(t *testing.T) {
	for _, requests := range []int{amongTrees, amongRows} {
		store := storage.NewMemRows()
		r, _ := halfCopied(t, store, requests)
		if r.NeedsCleaningBetweenImports() || reopen(t, r.slots, store, 1).NeedsCleaningBetweenImports() {
			t.Errorf("after %d requests, cleaning would drop nodes that the next import needs", requests)
		}
	}
}

// The rows are still those of the first import, so only the draft refers to the new nodes.
func TestDraftOfALaterImportIsNotCleaned(t *testing.T) {
	slots, store := history(1, 8, 8000), storage.NewMemRows()
	versions := servedVersions(t, slots)
	r := reopen(t, slots, store, 1)
	r.fetch(versions[len(versions)/2], -1)
	r.fetch(versions[len(versions)-1], amongTrees)
	r = reopen(t, slots, store, 1)
	if r.resume == nil || len(r.resume.bases) != 1 || len(r.resume.draft.roots()) == 0 {
		t.Fatalf("the import has not stopped among the trees: %+v", r.resume)
	}
	if r.NeedsCleaningBetweenImports() {
		t.Error("cleaning would drop the nodes of the draft")
	}
}
