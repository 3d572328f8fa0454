package series

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"filippo.io/age"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestMain(m *testing.M) {
	testenv.ReduceGC() // each layer allocates a compressor
	m.Run()
}

// packaged is the retention of the timer and the CronJob.
var packaged = Retention{Keep: 24, KeepDaily: 14}

// schedule runs a backup and a prune for each hour.
type schedule struct {
	*fixture
	identities []age.Identity
}

const scheduleKeys = 30

func newSchedule(t *testing.T, encrypted bool) *schedule {
	s := &schedule{fixture: newFixture(t, scheduleKeys)}
	if encrypted {
		key := classicIdentity()
		s.encrypted, s.identities, s.to = true, []age.Identity{key}, must(ParseRecipients([]string{key.Recipient().String()}))
	}
	return s
}

func (s *schedule) fork() *schedule {
	f := *s.fixture
	f.random, f.state, f.want = rand.New(rand.NewPCG(uint64(s.time), 0)), maps.Clone(s.state), maps.Clone(s.want)
	f.mount(s.FS.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: f.random}))
	f.encrypted = s.encrypted
	return &schedule{&f, s.identities}
}

func (s *schedule) backUpHour() {
	s.time += 3_600_000
	s.put(s.random.IntN(scheduleKeys))
	s.mustBackUpSparse()
}

func (s *schedule) reader() Series {
	r := s.Series
	r.identities = s.identities
	return r
}

// objects returns every file of the series.
func (s *schedule) objects() []string {
	all := []string{ledgerObject}
	for _, name := range must(s.Names()) {
		all = append(all, name+"/"+indexFile)
	}
	for _, name := range must(s.store.List(s.parts())) {
		all = append(all, s.parts()+"/"+name)
	}
	slices.Sort(all)
	return all
}

// needs reports whether a backup cannot be restored without a file.
func (s *schedule) needs(name, object string) bool {
	return object == name+"/"+indexFile ||
		IsPart(object) && slices.ContainsFunc(must(s.Index(name)).Parts(), func(p Part) bool { return s.object(p) == object })
}

// harms change the content of a file. nil removes it.
var harms = []func(raw []byte, at int) []byte{
	func(raw []byte, at int) []byte { raw[at] ^= 1; return raw },
	func(raw []byte, at int) []byte { return raw[:at] },
	func(raw []byte, _ int) []byte { return append(raw, 0) },
	func([]byte, int) []byte { return nil },
}

func (f *fixture) rewrite(object string, change func([]byte) []byte) {
	raw := change(must(readAll(f.openBounded(object, everything))))
	if must(0, f.FS.Remove(f.Path(object))); raw != nil {
		file := must(f.FS.Create(f.Path(object), "test"))
		must(file.Write(raw))
		must(0, file.Close())
	}
}

// survive damages a file, goes on with the schedule, and returns the number of the run that reports it.
// That is 0 if the file has expired first, or if it is the ledger and has vanished.
func (s *schedule) survive(object string, harm int) (runs int) {
	what := fmt.Sprintf("harm %d to %s after hour %d", harm, object, s.time/3_600_000)
	s.rewrite(object, func(raw []byte) []byte { return harms[harm](raw, s.random.IntN(len(raw))) })
	vanished := object == ledgerObject && !slices.Contains(must(s.FS.List(s.Path(ledgerDir))), ledgerFile)
	for runs = 1; ; runs++ {
		if s.backUpHour(); s.damage != nil {
			break
		} else if vanished {
			return 0
		} else if runs == ScrubPeriod {
			s.t.Fatalf("%s is not reported", what)
		}
		names, intact := must(s.Names()), ""
		for i := len(names) - 1; i >= 0 && intact == ""; i-- {
			if !s.needs(names[i], object) {
				intact = names[i]
			}
		}
		p, err := prune(s.Series, packaged)
		if slices.Contains(p.Deleted, intact) || slices.Contains(p.Deleted, names[len(names)-1]) || err != nil && !errors.Is(err, errChecksum) {
			s.t.Fatalf("after %s, the newest intact backup is %q, and a prune gives %+v, %v", what, intact, p, err)
		}
		if !slices.Contains(s.objects(), object) {
			s.requireRestorable(s.reader())
			return 0
		}
	}
	if len(s.damage) != 1 || !strings.Contains(s.damage[0].Error(), object) {
		s.t.Fatalf("%s is reported as %v", what, s.damage)
	}
	s.repair(what)
	return runs
}

// repair follows a report of damage.
func (s *schedule) repair(what string) {
	names, files := must(s.Names()), s.objects()
	damaged := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		x, err := s.Index(name)
		return err == nil && !slices.ContainsFunc(x.Parts(), func(p Part) bool { return s.Check(p) != nil })
	})
	if slices.Contains(damaged, names[len(names)-1]) {
		s.t.Fatalf("the backup that reports %s is damaged", what)
	}
	if len(damaged) > 0 { // otherwise the backup has replaced the file
		if _, err := prune(s.Series, Retention{Keep: 1}); err == nil || !slices.Equal(s.objects(), files) {
			s.t.Fatalf("a prune that knows of %s gives %v", what, err)
		}
	}
	if p := must(prune(s.Series, Retention{Damaged: true})); !slices.Equal(p.Deleted, damaged) {
		s.t.Fatalf("after %s, %v are damaged, and %v were deleted", what, damaged, p.Deleted)
	}
	if s.backUpHour(); s.damage != nil {
		s.t.Fatalf("the repair of %s leaves %v", what, s.damage)
	}
	must(prune(s.Series, Retention{Keep: 2}))
	s.requireRestorable(s.reader())
}

// forEachHour calls try after each of 100 runs of a plain and an encrypted series.
func forEachHour(t *testing.T, try func(s *schedule, hour int)) {
	for name, encrypted := range map[string]bool{"plain": false, "encrypted": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSchedule(t, encrypted)
			for hour := 1; hour <= 100; hour++ {
				if s.backUpHour(); s.damage != nil {
					t.Fatalf("an intact series has %v", s.damage)
				}
				must(prune(s.Series, packaged))
				try(s, hour)
			}
		})
	}
}

func TestDamageToSomeFilesIsReportedInTime(t *testing.T) {
	forEachHour(t, func(s *schedule, hour int) {
		if files := s.objects(); hour == 1 {
			for i, object := range files {
				s.fork().survive(object, 0)
				s.fork().survive(object, 1+i%(len(harms)-1))
			}
		} else if hour%25 == 0 {
			s.fork().survive(files[s.random.IntN(len(files))], 0)
		}
	})
}

// It flips a bit in every file after every run, and does each other harm to a part of them.
func TestDamageToAnyFileIsReportedInTime(t *testing.T) {
	testenv.LongTier(t)
	forEachHour(t, func(s *schedule, hour int) {
		s.t.Run(fmt.Sprint(hour), func(t *testing.T) {
			base := s.fork()
			base.t = t
			files, latest := base.objects(), 0
			for i, object := range files {
				latest = max(latest, base.fork().survive(object, 0))
				if harm := (i + hour) % (3 * len(harms)); harm > 0 && harm < len(harms) {
					base.fork().survive(object, harm)
				}
			}
			t.Logf("%d files; the latest report takes %d runs", len(files), latest)
		})
	})
}

// rottingStore counts the bytes that are read of parts, and can flip a bit in what is read of some objects.
type rottingStore struct {
	Store
	read   atomic.Int64
	suffix string // of their names; empty for none
	at     int64
}

func (s *rottingStore) Open(name string, from, to int64) (io.ReadCloser, error) {
	raw, err := readAll(s.Store.Open(name, from, to))
	if IsPart(name) {
		s.read.Add(int64(len(raw)))
	}
	if s.suffix != "" && strings.HasSuffix(name, s.suffix) && from <= s.at && s.at < to {
		raw[s.at-from] ^= 1
	}
	return io.NopCloser(bytes.NewReader(raw)), err
}

func TestEveryByteOfALargePartIsReadOnceInAPeriod(t *testing.T) {
	for _, size := range []int64{0, minSliceBytes, minSliceBytes + 1, ScrubPeriod*minSliceBytes + 1000} {
		f := newFixture(t, 0)
		store := &rottingStore{Store: f.store}
		f.store = store
		w := must(f.Create(Recipients{}))
		p := must(w.Put(make([]byte, size)))
		must(w.Commit(&Index{Genesis: p}))
		must(0, w.Close())
		r, total := must(f.readWhole(p)), int64(0)
		found := map[int64]bool{}
		for range ScrubPeriod {
			before, due := r, int64(ScrubPeriod-1-r.age)
			store.suffix = ""
			store.read.Store(0)
			r = must(f.readNext(p, before))
			read := store.read.Load()
			if total += read; read > max(size/ScrubPeriod+1, minSliceBytes) {
				t.Errorf("a backup reads %d of %d bytes", read, size)
			}
			if read > 0 && (due < 2 || due == p.slices()-1) { // each report reads the whole part
				store.suffix, store.at = p.name(), due*p.sliceBytes()+read-1
				_, err := f.readNext(p, before)
				found[store.at] = errors.Is(err, errChecksum)
			}
		}
		if total != size || slices.Contains(slices.Collect(maps.Values(found)), false) || size > 0 && !found[size-1] {
			t.Errorf("a period reads %d of %d bytes, and finds these flipped: %v", total, size, found)
		}
	}
}

func TestBackupThatDoesNotReadBackFails(t *testing.T) {
	for _, index := range []bool{false, true} {
		f := newFixture(t, 0)
		store := &rottingStore{Store: f.store, suffix: indexFile}
		w := must(Series{store: store}.Create(Recipients{}))
		p := must(w.Put([]byte("genesis")))
		if !index {
			store.suffix = p.name()
		}
		_, err := w.Commit(&Index{Genesis: p})
		if must(0, w.Close()); !errors.Is(err, errChecksum) || index != (len(must(f.Names())) == 1) {
			t.Errorf("got %v, and the backups %v", err, must(f.Names()))
		}
	}
}

// Releases that keep no ledger have written such series.
func TestSeriesWithoutALedgerIsReadInFull(t *testing.T) {
	f := newFixture(t, 100)
	old := must(f.backUp(f.Series)).Chains[0].Layers[0].Part
	for key := range 100 { // the next is a full copy
		f.put(key)
	}
	must(f.backUp(f.Series))
	f.flipByte(old, 30)
	x, _ := f.mustBackUpSparse()
	if len(f.damage) != 1 {
		t.Errorf("the first scrub finds %v", f.damage)
	}
	if l := must(f.ledger()); !l.suspect(old) || slices.ContainsFunc(x.Parts(), func(p Part) bool { return l[p].sums == nil }) {
		t.Errorf("it leaves the ledger %v", l)
	}
}

func TestNotedDamageCountsUntilTheFileIsCopiedBack(t *testing.T) {
	for _, finder := range []string{"check", "prune", "failed backup"} {
		f := newFixture(t, 100)
		f.mustBackUpSparse()
		x, _ := f.mustBackUpSparse()
		p := x.Chains[0].Layers[1].Part
		f.flipByte(p, 30)
		f.put(0) // otherwise a later backup writes the same file again
		switch finder {
		case "check":
			must(0, f.NoteDamage(fmt.Errorf("%w and %w", f.Check(p), io.EOF)))
		case "prune":
			if _, err := prune(f.Series, Retention{Keep: 1}); err == nil {
				t.Fatal("a prune has deleted the last intact backup")
			}
		default:
			w := must(f.Lock())
			must(0, errors.Join(must(w.Scrub(t.Context())).Note(f.Check(p)), w.SaveDamage(), w.Close()))
		}
		for range 2 {
			if err := must(f.KnownDamage())(p); !errors.Is(err, errChecksum) {
				t.Errorf("after a %s, the damage is %v", finder, err)
			}
			if x, _ = f.mustBackUpSparse(); len(f.damage) != 1 || slices.Contains(x.Parts(), p) {
				t.Errorf("after a %s, a backup reports %v, and needs %v", finder, f.damage, x.Parts())
			}
		}
		f.flipByte(p, 30)
		must(prune(f.Series, Retention{Keep: 3}))
		if f.mustBackUpSparse(); f.damage != nil {
			t.Errorf("the repaired series has %v", f.damage)
		}
		f.requireRestorable(f.Series)
	}
}

func TestPruneKeepsWhatItCannotCheck(t *testing.T) {
	for _, object := range []string{ledgerObject, "000001-19700101T000000Z/" + indexFile} {
		f := newFixture(t, 10)
		f.mustBackUpSparse()
		f.mustBackUpSparse()
		f.rewrite(object, func([]byte) []byte {
			if sum := sha256.Sum256([]byte("a later format")); object != ledgerObject {
				return append([]byte("a later format"), sum[:]...)
			}
			return []byte("corrupt")
		})
		if _, err := prune(f.Series, Retention{Keep: 1, Damaged: true}); err == nil || len(must(f.Names())) != 2 {
			t.Errorf("with an unreadable %s, %v remain: %v", object, must(f.Names()), err)
		}
	}
}

func FuzzLedger(f *testing.F) {
	raw := ledger{{Size: 1}: {3, make([]byte, sliceSumBytes)}, {Size: 2}: {}}.encode()
	f.Add(raw[:len(raw)-sha256.Size])
	f.Fuzz(func(t *testing.T, body []byte) {
		var l ledger
		allocs.Decoder(t, allocs.Default, body, func(b []byte) {
			sum := sha256.Sum256(b)
			l = must(decodeLedger(slices.Concat(b, sum[:])))
		})
		if again := must(decodeLedger(l.encode())); fmt.Sprint(again) != fmt.Sprint(l) {
			t.Errorf("%v became %v", l, again)
		}
	})
}
