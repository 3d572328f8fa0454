package series

import (
	"errors"
	"io"
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/state/storage"
)

// failingStore fails its nth read. Opening an object and reading its content count as two.
type failingStore struct {
	Store
	n   int
	err error
}

func (s *failingStore) next() error {
	if s.n--; s.n == 0 {
		return s.err
	}
	return nil
}

func (s *failingStore) List(prefix string) ([]string, error) {
	if err := s.next(); err != nil {
		return nil, err
	}
	return s.Store.List(prefix)
}

func (s *failingStore) Size(name string) (int64, error) {
	if err := s.next(); err != nil {
		return 0, err
	}
	return s.Store.Size(name)
}

func (s *failingStore) Open(name string, from, to int64) (io.ReadCloser, error) {
	if err := s.next(); err != nil {
		return nil, err
	}
	if err := s.next(); err != nil {
		return io.NopCloser(iotest.ErrReader(err)), nil
	}
	return s.Store.Open(name, from, to)
}

// readErrors are a timeout and an error as a directory reports them, and as a bucket does for one object and for all.
var readErrors = []error{os.ErrDeadlineExceeded, syscall.EIO, &ReadError{Reason: "cannot be read"}, ErrInaccessible}

// failEachRead calls run with a copy of the series for each read and each error. It requires that
// the backups remain whole which remain without a fault, and returns their numbers.
func (f *fixture) failEachRead(run func(Series)) (numbers []uint64) {
	original := f.FS.(*vfs.MemFS)
	trial := func(n int, err error) (left []string, failed bool) {
		f.mount(original.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: f.random}))
		store := &failingStore{f.store, n, err}
		run(Series{store: store})
		for _, name := range must(f.Names()) {
			if f.firstDamage(must(f.Index(name))) == nil {
				left = append(left, name)
			}
		}
		return left, n > 0 && store.n <= 0
	}
	for _, err := range readErrors {
		want, _ := trial(0, nil)
		for n, failed := 1, true; failed; n++ {
			var left []string
			left, failed = trial(n, err)
			if lost := without(want, left); len(lost) > 0 {
				f.t.Fatalf("with %q at read %d, the backups %v are lost", err, n, lost)
			}
		}
	}
	for _, name := range must(f.Names()) {
		numbers = append(numbers, numberOf(name))
	}
	return numbers
}

func (f *fixture) backUpLacking(lacking ...[]string) {
	for _, f.lacking = range lacking {
		f.put(0)
		must(f.backUp(f.Series))
	}
}

func (f *fixture) removeLastLayer(backup int) {
	layers := must(f.Index(must(f.Names())[backup])).Chains[0].Layers
	must(0, f.FS.Remove(f.Path(f.object(layers[len(layers)-1].Part))))
	must(0, storage.SyncDir(f.FS, f.Path(partsDir)))
}

func TestNoFailedReadLetsAPruneDeleteMore(t *testing.T) {
	for name, c := range map[string]struct {
		fill func(*fixture)
		Retention
		left []uint64 // without a fault
	}{
		"oldest":    {func(f *fixture) { f.backUpLacking(nil, nil, nil) }, Retention{Keep: 2}, []uint64{2, 3}},
		"last copy": {func(f *fixture) { f.backUpLacking(nil, nil, []string{"a"}) }, Retention{Keep: 1}, []uint64{2, 3}},
		"damaged":   {func(f *fixture) { f.backUpLacking(nil, nil, nil); f.removeLastLayer(2) }, Retention{Damaged: true}, []uint64{1, 2}},
		"earlier cluster": {func(f *fixture) { must(0, errors.Join(f.addAs("A"), f.addAs("A"), f.addAs("BA"), f.addAs("BA"))) },
			Retention{Keep: 1}, []uint64{2, 4}},
		"foreign backup": {func(f *fixture) {
			must(0, f.addAs("A"))
			w := must(f.Lock())
			must(w.Commit(&Index{Genesis: must(w.Put([]byte("foreign")))}))
			must(0, w.Close())
		}, Retention{Keep: 1}, []uint64{1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, 20)
			c.fill(f)
			left := f.failEachRead(func(s Series) { _, _ = prune(s, c.Retention) }) // only its effect counts
			if !slices.Equal(left, c.left) {
				t.Errorf("without a fault, backups %v remain, want %v", left, c.left)
			}
		})
	}
}

// A writer that has lost its lock deletes its new backup if a prune has taken one of its parts.
func TestNoFailedReadLetsAWriterDeleteItsBackup(t *testing.T) {
	for _, intact := range []bool{true, false} {
		f := newFixture(t, 20)
		f.backUpLacking(nil, nil)
		name := must(f.Names())[1]
		x := must(f.Index(name))
		if !intact {
			f.removeLastLayer(1)
		}
		left := f.failEachRead(func(s Series) { _ = (&Writer{Series: s}).settle(name, x, ErrLockLost) }) // it always fails
		if slices.Contains(left, 2) != intact {
			t.Errorf("backups %v remain, and the second was intact: %v", left, intact)
		}
	}
}
