package store

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

func TestBatchesHaveEveryEntryAndFitATransaction(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, c := range []struct{ shards, sources, entriesPerPart int }{{1, 1, 50}, {2, 2, 40}, {128, 1, 20}, {128, taskReads, 15}, {1024, 1, 20}, {10_000, 1, 5}} {
		entries := make([]newEntry, min(max(entriesPerShard*c.shards, taskRows), maxBackfillRows))
		for i := range entries {
			entries[i] = newEntry{revision: int64(i), shard: random.IntN(c.shards), itemShard: i * c.sources / len(entries)}
		}
		seen, parts := make([]bool, len(entries)), 0
		for _, batch := range batchesOf(entries) {
			puts, compares, shards := make([]int, c.shards), make([]int, c.shards), map[int]bool{}
			for _, e := range batch {
				seen[e.revision], shards[e.shard], shards[e.itemShard] = true, true, true
				puts[e.shard]++
				compares[e.itemShard]++
			}
			if slices.Max(puts) > kv.MaxTxnOps || slices.Max(compares) >= kv.MaxTxnOps || len(shards) >= twophase.NarrowParts || len(batch) > batchEntries {
				t.Fatalf("%+v: a batch has %d entries in %d shards, with up to %d puts and %d compares", c, len(batch), len(shards), slices.Max(puts), slices.Max(compares))
			}
			parts += len(shards) + 1
		}
		if slices.Contains(seen, false) || len(entries) < c.entriesPerPart*parts {
			t.Errorf("%+v: %d entries take %d parts; one is missing: %v", c, len(entries), parts, slices.Contains(seen, false))
		}
	}
}

func TestLongStepRenewsItsLockUnlessAnotherHasIt(t *testing.T) {
	t.Parallel()
	d := newDoubt(t)
	open := func() *task {
		s := d.connect()
		s.Tick = time.Hour
		k, err := s.openTask(t.Context(), "items", indexTask)
		d.must(err)
		return k
	}
	k := open()
	d.must(k.lock(t.Context()))
	first := k.lockedAt
	if d.must(k.keepLock(t.Context())); k.lockedAt != first {
		t.Error("a fresh lock was renewed")
	}
	k.renewed = time.Time{}
	if d.must(k.keepLock(t.Context())); k.lockedAt == first {
		t.Error("an old lock was not renewed")
	}
	k.unlock(t.Context())
	d.must(open().lock(t.Context()))
	k.renewed = time.Time{}
	if err := k.storeEntries(t.Context(), []newEntry{{key: []byte("x/"), item: []byte("i/")}}); !errors.Is(err, errLocked) {
		t.Errorf("a batch without the lock ends with %v", err)
	}
}

// The restore may have undone earlier batches of the step, and a lock that is renewed after it shows nothing of that.
func TestStepNoticesARestoreBeforeItsLockWasRenewed(t *testing.T) {
	t.Parallel()
	d := newDoubt(t)
	building := d.table.Schema.Clone()
	building.Indexes[0].State = schema.Creating
	d.putRow(schema.Row, building.Encode())
	s := d.connect()
	s.Pause = func(step Step) {
		if step == BeforeEntries {
			restore := d.backUp()
			d.putRow([]byte("undone/"), nil)
			restore()
		}
	}
	k, err := s.openTask(t.Context(), "items", indexTask)
	d.must(err)
	if err := k.step(t.Context(), true); !errors.Is(err, errStartOver) {
		t.Errorf("the step ends with %v", err)
	}
}
