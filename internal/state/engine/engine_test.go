package engine

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
)

// Reads, write costs and roots depend neither on the backend, the buffer size, the timing
// of jobs nor restarts [I4].
func TestEngineMatchesModel(t *testing.T) {
	for seed := range uint64(6) {
		slots, random := history(seed, 80, 900), rand.New(rand.NewPCG(seed, 3))
		var store storage.Store = storage.NewMemRows()
		if seed%2 == 0 {
			rows := must(openPebble(newDisk(seed)))
			rowstore.UpkeepOf(rows).LimitMemTable(64 << 10) // so that the larger checkpoints are ingested
			store = rows
		}
		o := Options{Store: store, BufferBytes: []int{1, 40_000, 0}[seed%3]}
		r := must(start(t, slots, o))
		for r.seq < 80 {
			r.execute()
			r.SaveUpTo(r.seq - min(r.seq, random.Uint64N(12)))
			r.work(random.IntN(8))
			r.compare(testKey(random.IntN(900)), testKey(random.IntN(900)))
			for range 40 {
				r.compareFirst(testKey(random.IntN(900)), random.IntN(2))
			}
			r.compareDigests(r.seq)
			if len(r.versions) > 0 && r.versions[0].hashed && random.IntN(2) == 0 {
				r.compareVersion(r.versions[0])
				r.releaseBelow(r.versions[0].seq + 1)
			}
			if err := r.Err(); err != nil || store.Applied() > r.saveUpTo {
				t.Fatalf("seed %d: saved %d, allowed %d: %v", seed, store.Applied(), r.saveUpTo, err)
			}
			if random.IntN(40) == 0 {
				r.stop()
				r = must(start(t, slots, o))
				r.whole()
			}
		}
		r.whole()
		r.stop()
		closeStore(t, store)
	}
}

func (r *replica) compareFirst(key []byte, rest int) {
	rows := r.slots[r.seq].rows
	got, value, ok := r.First(key[:len(key)-rest], rest)
	if rest == 1 {
		for key[4] = 0; key[4] < 64 && rows[string(key)] == nil; {
			key[4]++
		}
	}
	if want, exists := rows[string(key)]; ok != exists || ok && (!bytes.Equal(got, key) || !bytes.Equal(value, want)) {
		r.t.Fatalf("slot %d: found %x, want %x (%v)", r.seq, got, key, exists)
	}
}

// compareDigests asks for the digests of a third of the rows, which the buffer then keeps for the checkpoint.
func (r *replica) compareDigests(slot uint64) {
	for i := int(slot % 3); i < 900; i += 3 {
		want, exists := r.slots[r.seq].rows[string(testKey(i))]
		if digest, length, ok := r.Digest(testKey(i)); ok != exists || ok && (digest != sha256.Sum256(want) || length != len(want)) {
			r.t.Fatalf("slot %d: row %d has the digest %v of %d bytes, and should exist: %v", r.seq, i, digest, length, exists)
		}
	}
}

// compareVersion requires that later writes and cleaning have left v intact.
func (r *replica) compareVersion(v *Version) {
	var keys [][]byte
	for _, key := range slices.Sorted(maps.Keys(r.slots[v.seq].rows)) {
		keys = append(keys, []byte(key))
	}
	r.compareVersionScan(v, keys)
	v.Values(keys, func(value []byte) bool {
		if !bytes.Equal(value, r.slots[v.seq].rows[string(keys[0])]) {
			return false
		}
		keys = keys[1:]
		return true
	})
	for _, root := range v.trees.roots() {
		if err := packed.Verify(r.backend, *root); err != nil || len(keys) > 0 {
			r.t.Fatalf("version %d: %d rows were not served: %v", v.seq, len(keys), err)
		}
	}
}

// fetch imports v, or gives up after some requests, and returns the rows that it compared.
func (r *replica) fetch(v *Version, requests int) (looked uint64) {
	for r.NeedsCleaningBetweenImports() {
		r.CleanBetweenImports()
		r.work(-1)
	}
	im := r.Import(must(DecodeHead(v.Head().Encode())))
	for tree, wanted, complete := im.Wanted(5); !complete; tree, wanted, complete = im.Wanted(5) {
		if requests--; requests == 0 {
			return 0
		}
		if len(wanted) > 0 && !im.TakeNode(wanted[0].Digest, v.Node(tree, wanted[0].Level, wanted[0].Lo)) {
			r.t.Fatal("a correct node was refused")
		}
	}
	im.BeginRows(r.seq, nil)
	for f := (Found{}); !f.Over; looked += f.Looked {
		im.Search(func(found Found) { f = found })
		if r.work(-1); r.Err() != nil {
			r.t.Fatal(r.Err())
		}
		for _, row := range f.Missing {
			if requests--; requests == 0 {
				return looked
			}
			value := r.slots[v.seq].rows[string(row.Key)]
			if have, ok := r.backend.Peek(row.Key); ok && bytes.Equal(have, value) {
				r.t.Fatalf("row %x is requested although it is here", row.Key)
			}
			if im.TakeRows([]packed.Row{row, row}, [][]byte{value, successor(value)}) != 1 {
				r.t.Fatal("a wrong value was taken, or the right one refused")
			}
		}
	}
	im.Install(v.seq, v.record)
	r.seq = v.seq
	return looked
}

// An import starts from an empty, a whole or a partial state. From a whole one it compares
// individually only the rows written since the boundaries.
func TestImport(t *testing.T) {
	slots := history(1, 20, 12_000)
	source := must(start(t, slots, Options{Store: storage.NewMemRows()}))
	source.advance(12)
	for source.seq < 17 {
		source.execute()
	}
	source.whole()
	older, newer := source.versions[0], source.versions[len(source.versions)-1]
	for _, c := range []struct {
		from, giveUp int
		restart      bool
	}{{0, 0, false}, {5, 0, false}, {5, 50, false}, {0, 500, false}, {4, 1500, true}} {
		store := storage.NewMemRows()
		r := must(start(t, slots, Options{Store: store}))
		r.advance(c.from)
		r.whole()
		if r.stop(); c.giveUp > 0 {
			r.fetch(older, c.giveUp)
		}
		if c.restart {
			r = must(start(t, slots, Options{Store: store, Partial: true}))
		}
		changed, partial := r.saved.changes.Rows+newer.trees.changes.Rows, r.partial
		if looked := r.fetch(newer, -1); partial != (c.giveUp > 50) || !partial && looked > changed {
			t.Errorf("%+v: partial %v; compared %d rows, and %d changed", c, partial, looked, changed)
		}
		r.whole()
		r.advance(20)
	}
}

// countingCursor counts the steps of a tier.
type countingCursor struct {
	cursor
	steps int
}

func (c *countingCursor) step(back bool) []byte { c.steps++; return c.cursor.step(back) }

// Scans skip a run of deletions once, also after rows were written in its midst [I7].
func TestDeletionsAreSkippedOnce(t *testing.T) {
	e := must(Open(Options{Store: storage.NewMemRows()}))
	for i := range 15_000 {
		e.Write(Delete, testKey(i), nil)
	}
	tier := &countingCursor{cursor: e.iterator().tiers[0]}
	e.iterator().tiers[0] = tier
	for rows := range 30 {
		found := 0
		e.Scan(rowStart, rowEnd, rows%2 == 1, func([]byte, int, func() []byte) bool { found++; return true })
		if found != rows || rows > 0 && tier.steps > rows {
			t.Fatalf("found %d of %d rows in %d steps", found, rows, tier.steps)
		}
		tier.steps = 0
		e.Write(Set, testKey(rows*499), nil)
	}
	for i := range 2 * maxGaps {
		e.Write(Set, testKey(i*7), nil)
	}
	if n := len(e.gaps.list); n > maxGaps || n < maxGaps/2 {
		t.Errorf("%d gaps", n)
	}
}

// However much a slot writes, the buffer holds only the keys beyond its limit [I7].
func TestLargeValuesSpill(t *testing.T) {
	e := must(Open(Options{Store: storage.NewMemRows(), BufferBytes: 1 << 20}))
	for i := range 200 {
		e.Write(Set, testKey(i%50), make([]byte, 100_000+i))
	}
	value, _ := e.Get(testKey(49))
	if _, size := e.Buffered(); size > 5<<18 || len(value) != 100_199 {
		t.Errorf("%d bytes are buffered, and the last value has %d", size, len(value))
	}
}

func TestAViewAndItsEngineKeepDigestsApart(t *testing.T) {
	e := must(Open(Options{Store: storage.NewMemRows()}))
	for i := range 3 {
		e.Write(Set, testKey(i), []byte{byte(i)})
	}
	e.Digest(testKey(0))
	view := e.View()
	defer view.Close()
	for _, step := range []struct {
		rows *Engine
		row  int
	}{{view.Rows, 1}, {e, 2}, {e, 1}, {view.Rows, 2}, {view.Rows, 1}, {view.Rows, 0}} {
		if digest, _, _ := step.rows.Digest(testKey(step.row)); digest != sha256.Sum256([]byte{byte(step.row)}) {
			t.Errorf("row %d has a wrong digest", step.row)
		}
	}
}

func TestABufferKeepsABoundedNumberOfDigests(t *testing.T) {
	e := must(Open(Options{Store: storage.NewMemRows()}))
	for i := range maxDigests + 2 {
		value := []byte{byte(i)}
		e.Write(Set, testKey(0), value)
		if digest, _, _ := e.Digest(testKey(0)); digest != sha256.Sum256(value) || len(e.active.digests) > maxDigests {
			t.Fatalf("write %d has a wrong digest, or %d are kept", i, len(e.active.digests))
		}
	}
}

type wrapper struct{ *storage.PebbleRows }

// A wrapper sees every write, and a store continues in the form in which it began.
func TestWrappedStore(t *testing.T) {
	slots := history(1, 8, 200)
	use := func(store rowstore.Store, seq int) (native bool) {
		r := must(start(t, slots, Options{Store: store}))
		r.advance(seq)
		r.whole()
		r.stop()
		return r.native
	}
	wrapped, bare := must(openPebble(newDisk(1))), must(openPebble(newDisk(2)))
	if use(wrapper{wrapped}, 4) || use(wrapped, 8) || !use(bare, 4) {
		t.Error("wrong backend")
	}
	if _, err := Open(Options{Store: wrapper{bare}}); err == nil || errors.Is(err, rowstore.ErrCorrupt) {
		t.Errorf("a wrapper that hides the tree files: %v", err)
	}
	closeStore(t, wrapped)
	closeStore(t, bare)
}

func FuzzRecords(f *testing.F) {
	slots := history(1, 4, 20)
	f.Add(slots[4].head.Encode())
	f.Add((&trees{partitions: forest{{3, packed.Ref{Rows: 1}}}}).encode(true))
	f.Add(oldJournal(slots, 4, 3))
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Default, raw, func(b []byte) {
			_, _ = DecodeHead(b)
			_, _, _ = decodeTrees(b)
			_, _ = decodeJournal(b)
		})
		mutation.Around(t, raw, func(raw []byte) {
			if h, err := DecodeHead(raw); err == nil && !bytes.Equal(h.Encode(), raw) {
				t.Fatalf("head %x is not canonical", raw)
			}
			if x, native, err := decodeTrees(raw); err == nil && !bytes.Equal(x.encode(native), raw) {
				t.Fatalf("trees %x are not canonical", raw)
			}
			if j, err := decodeJournal(raw); err == nil && len(j.old) > len(j.changes) {
				t.Fatalf("journal %x restores rows that it did not change", raw)
			}
		})
	})
}
