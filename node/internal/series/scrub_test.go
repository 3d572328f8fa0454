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
	"sync"
	"sync/atomic"
	"testing"

	"filippo.io/age"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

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
		s.encrypted, s.identities, s.to = true, []age.Identity{cachingIdentity{key, map[string][]byte{}}}, must(ParseRecipients([]string{key.Recipient().String()}))
	}
	return s
}

// cachingIdentity saves the key agreement for a file that it has opened before.
type cachingIdentity struct {
	age.Identity
	keys map[string][]byte
}

func (c cachingIdentity) Unwrap(stanzas []*age.Stanza) (_ []byte, err error) {
	id := stanzas[0].Args[0] + string(stanzas[0].Body)
	if c.keys[id] == nil {
		c.keys[id], err = c.Identity.Unwrap(stanzas)
	}
	return c.keys[id], err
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

// needs has the files without which each backup cannot be restored, by its name.
type needs map[string][]string

func (s *schedule) needs() needs {
	all := needs{}
	for _, name := range must(s.Names()) {
		all[name] = []string{name + "/" + indexFile}
		for _, p := range must(s.Index(name)).Parts() {
			all[name] = append(all[name], s.object(p))
		}
	}
	return all
}

// losesBest reports whether a prune has deleted the newest backup, or the newest that does without a file.
func (all needs) losesBest(p Pruned, object string) bool {
	names := slices.Sorted(maps.Keys(all))
	slices.Reverse(names)
	intact := slices.IndexFunc(names, func(name string) bool { return !slices.Contains(all[name], object) })
	return slices.Contains(p.Deleted, names[0]) || intact >= 0 && slices.Contains(p.Deleted, names[intact])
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
// The count includes so many earlier runs, which have not opened the file.
func (s *schedule) survive(object string, harm, earlier int) (runs int) {
	what := fmt.Sprintf("harm %d to %s after hour %d", harm, object, int(s.time/3_600_000)-earlier)
	s.rewrite(object, func(raw []byte) []byte { return harms[harm](raw, s.random.IntN(len(raw))) })
	vanished := object == ledgerObject && !slices.Contains(must(s.FS.List(s.Path(recordsDir))), ledgerFile)
	for runs = earlier + 1; ; runs++ {
		if s.backUpHour(); s.damage != nil {
			break
		} else if vanished {
			return 0
		} else if runs == ScrubPeriod {
			s.t.Fatalf("%s is not reported", what)
		}
		needs := s.needs()
		p, err := prune(s.Series, packaged)
		if needs.losesBest(p, object) || err != nil && !errors.Is(err, errChecksum) {
			s.t.Fatalf("after %s, a prune gives %+v, %v", what, p, err)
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
	checked := map[Part]error{}
	damaged := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		x, err := s.Index(name)
		return err == nil && !slices.ContainsFunc(x.Parts(), func(p Part) bool {
			if _, ok := checked[p]; !ok {
				checked[p] = s.Check(p)
			}
			return checked[p] != nil
		})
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

func forEachKind(t *testing.T, run func(*schedule)) {
	for name, encrypted := range map[string]bool{"plain": false, "encrypted": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(newSchedule(t, encrypted))
		})
	}
}

const scheduleHours = 100

// runIntact runs one hour. It returns the paths that it has opened, and the backups that the prune has met.
func (s *schedule) runIntact() (opened *sync.Map, before needs, p Pruned) {
	opened = &sync.Map{}
	disk, series := s.FS, s.Series
	s.FS = errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpOpen {
			opened.Store(op.Path, true)
		}
		return nil
	}))
	if s.backUpHour(); s.damage != nil {
		s.t.Fatalf("an intact series has %v", s.damage)
	}
	series.store, s.FS = dir{s.FS, s.String()}, disk
	before = s.needs()
	return opened, before, must(prune(series, packaged))
}

func TestDamageToSomeFilesIsReportedInTime(t *testing.T) {
	forEachKind(t, func(s *schedule) {
		for hour := 1; hour <= scheduleHours; hour++ {
			s.runIntact()
			if files := s.objects(); hour == 1 {
				for i, object := range files {
					s.fork().survive(object, 0, 0)
					s.fork().survive(object, 1+i%(len(harms)-1), 0)
				}
			} else if hour%25 == 0 {
				s.fork().survive(files[s.random.IntN(len(files))], 0, 0)
			}
		}
	})
}

// It flips a bit in every file after every run, and does each other harm to a part of them.
//
// A flipped bit changes nothing until a run opens its file, so the intact series stands for the damaged one
// until then. For example, if runs 5 and 29 open a part, one copy of the series from before run 29 serves
// for the flips after runs 5 to 28, and it must meet the deadline of the first.
func TestDamageToAnyFileIsReportedInTime(t *testing.T) {
	testenv.LongTier(t)
	forEachKind(t, func(s *schedule) {
		unopened := map[string]int{} // for each file with a flip, the runs since the first
		flips, latest := 0, 0
		for hour := 1; hour <= scheduleHours || len(unopened) > 0; hour++ {
			before := s.fork()
			opened, needs, p := s.runIntact()
			files := s.objects()
			s.requireRestorable(s.reader())
			for _, object := range slices.Sorted(maps.Keys(unopened)) {
				if _, ok := opened.Load(s.Path(object)); ok {
					latest = max(latest, before.fork().survive(object, 0, unopened[object]))
					delete(unopened, object)
				} else if unopened[object]++; unopened[object] == ScrubPeriod || needs.losesBest(p, object) {
					s.t.Fatalf("run %d deletes %v, and is number %d not to read %s", hour, p.Deleted, unopened[object], object)
				} else if !slices.Contains(files, object) {
					delete(unopened, object)
				}
			}
			if hour > scheduleHours {
				continue
			}
			for i, object := range files {
				if _, ok := unopened[object]; !ok {
					unopened[object] = 0
				}
				if harm := (i + hour) % (3 * len(harms)); harm > 0 && harm < len(harms) {
					s.fork().survive(object, harm, 0)
				}
			}
			flips += len(files)
		}
		s.t.Logf("of %d flips, the latest is reported by run %d", flips, latest)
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
