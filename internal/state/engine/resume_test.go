package engine

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// servedVersions returns all checkpoints of a history.
func servedVersions(t *testing.T, slots []slot) []*Version {
	source := must(start(t, slots, Options{Store: storage.NewMemRows()}))
	for int(source.seq) < len(slots)-1 {
		source.execute()
	}
	source.work(-1)
	return source.versions
}

func reopen(t *testing.T, slots []slot, store rowstore.Store, owner byte) *replica {
	_, used := store.Get(RecordKey(0))
	return must(start(t, slots, Options{Store: store, Partial: used, Owner: wire.Digest{owner}, BufferBytes: 16 << 10}))
}

// Targets come in any order, so that rows return to values that they had before.
func TestInterruptedImportsEndWithTheRightState(t *testing.T) {
	slots := history(1, 24, 1500)
	versions := servedVersions(t, slots)
	for seed := range testenv.Runs(24) {
		random, store := rand.New(rand.NewPCG(seed, 3)), storage.NewMemRows()
		r := reopen(t, slots, store, 1)
		for range 30 {
			r.fetch(versions[random.IntN(len(versions))], 1+random.IntN(1<<random.IntN(12)))
			if !r.partial && r.Verify() != nil {
				t.Fatalf("seed %d: a finished import has left wrong rows", seed)
			}
			if random.IntN(3) == 0 {
				r = reopen(t, slots, store, 1)
			}
		}
		r.fetch(versions[len(versions)-1], -1)
		r.whole()
		if _, left := store.Get(groupKey(spaceResume, 0)); left {
			t.Fatal("the resume point has outlived a checkpoint")
		}
	}
}

func TestOnlyTheOwnerOfAnUnchangedStoreResumes(t *testing.T) {
	slots := history(1, 8, 3000)
	versions := servedVersions(t, slots)
	v := versions[len(versions)-1]
	key := groupKey(spaceResume, 0)
	for name, c := range map[string]struct {
		owner   byte
		between func(*storage.MemRows)
		resumes bool
	}{
		"restart": {1, func(*storage.MemRows) {}, true},
		"new key": {2, func(*storage.MemRows) {}, false},
		"salvage": {1, func(store *storage.MemRows) { store.Set([]byte(rowstore.DamageKey), nil) }, false},
		"an earlier release has gone on": {1, func(store *storage.MemRows) {
			point, _ := store.Peek(key)
			reopen(t, slots, store, 0).fetch(v, 100)
			store.Set(key, point)
		}, false},
	} {
		store := storage.NewMemRows()
		reopen(t, slots, store, 1).fetch(v, 1000)
		c.between(store)
		r := reopen(t, slots, store, c.owner)
		suspect := r.suspect
		if hashed := r.fetch(v, -1); (hashed < 250) != c.resumes || suspect == c.resumes {
			t.Errorf("%s: %d rows were hashed again, and the trees were suspect: %t", name, hashed, suspect)
		}
		r.whole()
	}
}

func TestProgressOutlastsRestartsAndEndsAtItsTotal(t *testing.T) {
	slots := history(1, 8, 12_000)
	versions := servedVersions(t, slots)
	v, store := versions[len(versions)-1], storage.NewMemRows()
	var want, done, total uint64
	for key, value := range slots[v.seq].rows {
		want += uint64(44 + 2*len(key) + len(value))
	}
	for requests := 40; ; requests = min(2*requests, 1500) {
		r, before := reopen(t, slots, store, 1), done
		if r.fetch(v, requests); r.importing == nil {
			break
		}
		if done, total = r.importing.Progress(); done <= before {
			t.Fatalf("after a restart it has come from %d to %d bytes", before, done)
		}
	}
	if done < want*3/4 || done > want || total < want*95/100 || total > want {
		t.Errorf("near the end it had %d of %d bytes, and the state has %d", done, total, want)
	}
}

// halfCopied returns a replica that has given up on the last state of a history after some requests.
func halfCopied(t *testing.T, store rowstore.Store, requests int) (*replica, *Version) {
	slots := history(1, 8, 8000)
	versions := servedVersions(t, slots)
	r, v := reopen(t, slots, store, 1), versions[len(versions)-1]
	r.fetch(v, requests)
	if r.importing == nil || !r.resumeStored {
		t.Fatal("there is nothing to resume")
	}
	return r, v
}

// The requests after which halfCopied is in each phase.
const amongTrees, amongRows = 30, 1000

func TestDraftSurvivesAPowerLoss(t *testing.T) {
	disk := vfs.NewCrashableMem()
	store := must(openPebble(disk))
	r, v := halfCopied(t, store, amongTrees)
	must(store.Flush())
	crashed := must(openPebble(disk.CrashClone(vfs.CrashCloneCfg{})))
	closeStore(t, store)
	r = reopen(t, r.slots, crashed, 1)
	if r.resume == nil {
		t.Error("the import starts over")
	}
	r.fetch(v, -1)
	r.whole()
	r.stop()
	closeStore(t, crashed)
}

// An earlier release may clean the segments without changing the saved trees.
func TestDraftInADroppedSegmentIsIgnored(t *testing.T) {
	store := storage.NewMemRows()
	r, v := halfCopied(t, store, amongTrees)
	batch := r.backend.NewBatch(0)
	batch.SetApplied(0, []uint32{r.backend.Segments()[0].Number})
	batch.Commit()
	r = reopen(t, r.slots, store, 1)
	r.fetch(v, -1)
	r.whole()
}

func TestInheritedTreesStaySuspectAfterARestart(t *testing.T) {
	store := storage.NewMemRows()
	r, v := halfCopied(t, store, amongRows)
	reopen(t, r.slots, store, 2).fetch(v, 3)
	r = reopen(t, r.slots, store, 2)
	if r.resume == nil || !r.suspect {
		t.Errorf("the new key resumes: %t; it trusts the trees of the old one: %t", r.resume != nil, !r.suspect)
	}
}

func TestOvertakenRowsAreFetchedByTheNextImport(t *testing.T) {
	r, v := halfCopied(t, storage.NewMemRows(), amongRows)
	im := r.importing
	last := slices.Max(slices.Collect(maps.Keys(im.missing)))
	if im.TakeRows([]packed.Row{im.search.want.lookup([]byte(last))}, [][]byte{r.slots[v.seq].rows[last]}) != 1 {
		t.Fatal("the right value was refused")
	}
	r.fetch(v, -1)
	r.whole()
}

// A repair changes rows without saving any trees, and a host.Combiner may run one on any store.
func TestUnfinishedRepairEndsAResumePoint(t *testing.T) {
	store := storage.NewMemRows()
	r, v := halfCopied(t, store, amongRows)
	other := reopen(t, r.slots, store, 0)
	im := other.Import(new(trees).head(nil))
	im.Wanted(1)
	im.BeginRepair()
	im.Search(func(Found) {})
	other.work(-1)
	r = reopen(t, r.slots, store, 1)
	r.fetch(v, -1)
	r.whole()
}

func TestResumePointIsBounded(t *testing.T) {
	p := resumePoint{bases: unknownRows()}
	for i := range 3 * maxBases {
		p.addBase(trees{changes: packed.Ref{Digest: wire.Digest{byte(i)}, Rows: 1}})
		p.settle([]byte{SpaceRows, byte(200 - i)}, nil)
	}
	if oldest := p.bases[0]; len(p.bases) != maxBases || oldest.trees != nil || int(oldest.from[1]) != 200-(2*maxBases+1) {
		t.Errorf("%d bases, of which the oldest is %+v", len(p.bases), oldest)
	}
	long := func(b byte) []byte { return append([]byte{SpaceRows, b}, make([]byte, maxOwedBytes/2)...) }
	if p.settle(rowEnd, [][]byte{long(210), long(220)}); len(p.owed) != 1 || !bytes.Equal(p.bases[0].from, long(220)) {
		t.Errorf("%d rows are owed, and those from %x on are unknown", len(p.owed), p.bases[0].from[:2])
	}
}

func FuzzResumePoint(f *testing.F) {
	f.Add((&storedResumePoint{resumePoint: resumePoint{bases: []base{{from: testKey(1)}, {&trees{}, rowStart}}, owed: [][]byte{testKey(0)}}}).encode())
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Default, raw, func(b []byte) { _, _ = decodeResumePoint(b) })
		if p, err := decodeResumePoint(raw); err == nil && (len(p.bases) == 0 || !bytes.Equal(p.encode(), raw)) {
			t.Errorf("%x decodes to %+v", raw, p)
		}
	})
}
