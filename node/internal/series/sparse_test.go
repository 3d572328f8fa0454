package series

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// extendCached takes a chain to the fixture's state. It gives the working copy only the values that a
// selection wants, as a learner would, and returns their size.
func (f *fixture) extendCached(cache *Cache, c *Chain) (fetched int64, err error) {
	var s *Selection
	if len(c.Layers) > 0 {
		s = cache.Select(*c)
	}
	rows := must(storage.OpenPebble(vfs.NewMem(), "/rows", storage.PebbleOptions{MemTableBytes: 1 << 20, CacheBytes: 1 << 20}))
	defer func() { err = cmp.Or(err, rows.Close()) }()
	e, state := must(engine.Open(engine.Options{Store: s.Store(rows)})), f.state.export()
	if s != nil {
		must(0, s.Seed(e))
	}
	c.Root = must(e.Load(c.Seq, c.Record, func(yield func(engine.Entry) bool) {
		must(0, state(func(x engine.Entry) bool {
			if s != nil {
				x = x.WithoutValue()
			}
			return yield(x)
		}))
	}))
	has, batch := map[string]bool{}, e.Local()
	for more := s != nil; more; more = s.Widen() {
		s.Inspect(e)
		s.Rewind()
		next := []byte{}
		must(0, state(func(x engine.Entry) bool {
			switch row := x.WithoutValue(); {
			case f.fetchesNothing || x.Kind != engine.EntryRow || has[string(x.Key)] || bytes.Compare(x.Key, next) < 0:
			case s.Wants(&row):
				has[string(x.Key)], fetched = true, fetched+size(&x)
				batch.Set(x.Key, x.Value)
			default:
				next = bytes.Clone(s.NextWanted(x.Key))
			}
			return next != nil
		}))
	}
	batch.Commit()
	c.Layers, err = cache.Extend(f.t.Context(), c.Group, c.Layers, e, s)
	return fetched, err
}

// backUpSparse takes the steps of a backup with a cache on disk. It returns the bytes of rows that it has fetched.
func (f *fixture) backUpSparse(disk vfs.FS) (x *Index, fetched int64, err error) {
	w, err := InDir(disk, f.String()).Create(f.to)
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	cache, err := w.openCache(disk, "/")
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, cache.Close()) }()
	scrub, err := w.Scrub(f.t.Context())
	if err != nil {
		return nil, 0, err
	}
	f.damage = scrub.Damage()
	x = &Index{Time: f.time, Chains: make([]Chain, 1)}
	c := &x.Chains[0]
	isDamaged := func(p Part) bool { return scrub.Check(p) != nil }
	if previous, _ := cache.Recall(); previous != nil && !slices.ContainsFunc(previous[0].Parts(), isDamaged) { // otherwise this is a full copy
		*c = previous[0]
	}
	if x.Genesis, err = w.Put([]byte("genesis")); err != nil {
		return nil, 0, err
	}
	if fetched, err = f.extendCached(cache, c); err != nil {
		return nil, 0, err
	}
	name, err := w.Commit(x)
	if f.want[name] = must(digestOf(f.state.export())); err != nil {
		return nil, 0, err
	}
	return x, fetched, cache.Save(name, x)
}

func (f *fixture) mustBackUpSparse() (x *Index, fetched int64) {
	x, fetched, err := f.backUpSparse(f.FS)
	return must(x, err), fetched
}

func TestSparseBackupsFetchLittleAndKeepTheChainShort(t *testing.T) {
	const keys = 400
	f := newFixture(t, keys)
	full, _ := f.mustBackUpSparse()
	for range 50 {
		for range 3 {
			f.put(f.random.IntN(keys + 20))
		}
		delete(f.state, fmt.Sprintf("key%06d", f.random.IntN(keys)))
		if x, fetched := f.mustBackUpSparse(); fetched*20 > full.Written || len(x.Chains[0].Layers) > rewriteShare+2 {
			t.Fatalf("a backup fetches %d of %d bytes, and has %d layers", fetched, full.Written, len(x.Chains[0].Layers))
		}
		must(prune(f.Series, Retention{Keep: 1}))
		f.requireRestorable(f.Series)
	}
	for key := keys / 4; key < keys; key++ { // the first keys stay, although it is not their turn to be repeated
		f.put(key)
	}
	if x, _ := f.mustBackUpSparse(); len(x.Chains[0].Layers) != 1 {
		t.Errorf("after most keys have changed, the chain has %d layers", len(x.Chains[0].Layers))
	}
	f.requireRestorable(f.Series)
}

func TestChainOfTheGreatestLengthFetchesEveryRow(t *testing.T) {
	f := newFixture(t, 100)
	f.mustBackUpSparse()
	f.mustBackUpSparse()
	w := must(f.Lock())
	cache := must(w.openCache(f.FS, "/"))
	c := must(cache.Recall())[0]
	c.Layers = append(c.Layers, slices.Repeat(c.Layers[1:], maxLayers-2)...)
	if _, err := f.extendCached(cache, &c); err != nil || len(c.Layers) != 1 {
		t.Errorf("the chain has %d layers: %v", len(c.Layers), err)
	}
	must(0, errors.Join(cache.Close(), w.Close()))
}

func TestLayerNeedsEveryChangedRow(t *testing.T) {
	f := newFixture(t, 100)
	f.mustBackUpSparse()
	f.put(99)
	w := must(f.Lock())
	cache := must(w.openCache(f.FS, "/"))
	f.fetchesNothing = true
	_, err := f.extendCached(cache, &must(cache.Recall())[0])
	if must(0, errors.Join(cache.Close(), w.Close())); !errors.Is(err, errUnfetched) {
		t.Errorf("a layer without a changed value gives %v", err)
	}
}

// The series and the cache share a disk, which fails from each write on, and then loses its power.
func TestCrashAtEveryWriteLeavesAUsableCache(t *testing.T) {
	t.Run("appending to the trees", func(t *testing.T) { crashAtEveryWrite(t, 1) })
	t.Run("rewriting the trees", func(t *testing.T) { crashAtEveryWrite(t, 2) })
}

func crashAtEveryWrite(t *testing.T, earlierBackups int) {
	for limit, done := 0, false; !done; limit++ {
		f := newFixture(t, 40)
		for range earlierBackups {
			f.mustBackUpSparse()
		}
		before := f.state["key000030"]
		f.put(30)
		disk, left := f.FS.(*vfs.MemFS), limit
		_, _, err := f.backUpSparse(errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
				if left--; left < 0 {
					return syscall.EIO
				}
			}
			return nil
		})))
		if done = left >= 0; done && err != nil {
			t.Fatal(err)
		}
		interrupted := must(digestOf(f.state.export()))
		f.state["key000030"] = before // a cache that does not match its backup would miss this change
		for _, percent := range []int{0, 50, 100} {
			f.want[fmt.Sprintf("%06d-19700101T000000Z", earlierBackups+1)] = interrupted
			f.mount(disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: f.random}))
			if x, _ := f.mustBackUpSparse(); len(x.Chains[0].Layers) == 1 {
				t.Fatalf("a crash after %d writes costs a full copy", limit)
			}
			f.requireRestorable(f.Series)
		}
	}
}

func (f *fixture) flipByte(p Part, at int64) {
	f.rewrite(f.object(p), func(raw []byte) []byte { return harms[0](raw, int(at)) })
}

// partReads records the parts that are opened.
type partReads struct {
	Store
	names []string
}

func (r *partReads) Open(name string, from, to int64) (io.ReadCloser, error) {
	if IsPart(name) {
		r.names = append(r.names, name)
	}
	return r.Store.Open(name, from, to)
}

func TestPruneReadsOneLayerAndKeepsTheLastIntactBackup(t *testing.T) {
	f := newFixture(t, 100)
	var layers []Layer
	for i := range 5 {
		f.put(i)
		layers = must(f.backUp(f.Series)).Chains[0].Layers
	}
	f.flipByte(layers[3].Part, 30)
	names, reads := must(f.Names()), &partReads{Store: f.store}
	f.store = reads
	if must(prune(f.Series, Retention{Keep: 4})); !slices.Equal(reads.names, []string{f.object(layers[1].Part)}) {
		t.Errorf("deleting the oldest backup reads %v", reads.names)
	}
	for _, r := range []Retention{{Keep: 1}, {Keep: 2}, {Delete: names[2:3]}} {
		if _, err := prune(f.Series, r); !errors.Is(err, errChecksum) || len(must(f.Names())) != 4 {
			t.Errorf("%+v deletes the last intact backup: %v", r, err)
		}
	}
	f.mustBackUpSparse() // a full copy, which is a successor of all
	must(prune(f.Series, Retention{Keep: 1, Damaged: true}))
}

func TestPruneKeepsTheNewestBackupIfOnlyThatIsIntact(t *testing.T) {
	f := newFixture(t, 10)
	old := must(f.backUp(f.Series))
	for key := range 10 { // the next is a full copy
		f.put(key)
	}
	must(f.backUp(f.Series))
	f.flipByte(old.Chains[0].Layers[0].Part, 30)
	if _, err := prune(f.Series, Retention{Delete: must(f.Names())[1:]}); !errors.Is(err, errChecksum) || len(must(f.Names())) != 2 {
		t.Errorf("%v remain: %v", must(f.Names()), err)
	}
}
