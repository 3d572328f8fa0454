package series

import (
	"bytes"
	"cmp"
	"compress/flate"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// state has a row for each key, and for some also a separator, so that an engine can load it.
type state map[string]string

func (s state) export() Export {
	keys := slices.Sorted(maps.Keys(s))
	return func(yield func(engine.Entry) bool) error {
		for i, key := range keys {
			stored := append([]byte{engine.SpaceRows}, "..."+key...) // all in one partition
			level := bits.TrailingZeros32(crc32.ChecksumIEEE([]byte(s[key]))) / 2
			if i > 0 && level > 0 && !yield(engine.Entry{Key: stored, Value: []byte{byte(level)}}) ||
				!yield(engine.Entry{Key: stored, Kind: engine.EntryRow, Value: []byte(s[key])}) {
				break
			}
		}
		return nil
	}
}

func digestOf(export Export) (string, error) {
	sum := sha256.New()
	err := export(func(x engine.Entry) bool {
		_, _ = sum.Write(slices.Concat(x.Key, []byte{byte(x.Kind)}, x.Value))
		return true
	})
	return string(sum.Sum(nil)), err
}

// fixture is a series with the state that each of its backups must have.
type fixture struct {
	Series
	FS      vfs.FS
	t       *testing.T
	random  *rand.Rand
	state   state
	want    map[string]string // digests by name
	time    int64
	lacking []string // in the next backup

	to     Recipients // of backUpSparse
	damage []error    // that its last call has found

	fetchesNothing bool // in extendCached
}

func newFixture(t *testing.T, keys int) *fixture {
	f := &fixture{t: t, random: rand.New(rand.NewPCG(1, 2)), state: state{}, want: map[string]string{}}
	f.mount(vfs.NewCrashableMem())
	for i := range keys {
		f.put(i)
	}
	return f
}

func (f *fixture) mount(disk vfs.FS) { f.FS, f.Series = disk, InDir(disk, "/backups") }

func (f *fixture) put(i int) {
	value := make([]byte, 64)
	for i := range value {
		value[i] = byte(f.random.Uint32())
	}
	f.state[fmt.Sprintf("key%06d", i)] = string(value)
}

func (f *fixture) backUp(s Series) (x *Index, err error) {
	w, err := s.Create(Recipients{})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	x = &Index{Time: f.time, Chains: make([]Chain, 1)}
	x.SetLacking(f.lacking)
	if names := must(f.Names()); len(names) > 0 {
		x.Chains[0].Layers = must(f.Index(names[len(names)-1])).Chains[0].Layers
	}
	if x.Genesis, err = w.Put([]byte("genesis")); err != nil {
		return nil, err
	}
	if x.Chains[0].Layers, err = w.Extend(x.Chains[0].Layers, f.state.export()); err != nil {
		return nil, err
	}
	name, err := w.Commit(x)
	f.want[name] = must(digestOf(f.state.export()))
	return x, err
}

func prune(s Series, r Retention) (Pruned, error) {
	w, err := s.Lock()
	if err != nil {
		return Pruned{}, err
	}
	p, err := w.Prune(r)
	return p, errors.Join(err, w.Close())
}

// requireRestorable reads every backup that is listed, and returns their names.
func (f *fixture) requireRestorable(s Series) []string {
	f.t.Helper()
	names := must(s.Names())
	for _, name := range names {
		x := must(s.Index(name))
		got, err := digestOf(func(yield func(engine.Entry) bool) error { return s.Read(&x.Chains[0], yield) })
		for _, p := range x.Parts() {
			err = cmp.Or(err, s.Check(p))
		}
		if err != nil || got != f.want[name] {
			f.t.Fatalf("backup %s has another state: %v", name, err)
		}
	}
	return names
}

func (f *fixture) storedBytes() (size int64) {
	for _, name := range must(f.FS.List("/backups/parts")) {
		size += must(f.FS.Stat("/backups/parts/" + name)).Size()
	}
	return size
}

func TestSteadyChangesKeepEveryBackupSmallAndTheChainShort(t *testing.T) {
	const keys = 600
	f := newFixture(t, keys)
	full, largest, longest := must(f.backUp(f.Series)).Written, int64(0), 0
	for range 85 {
		for range keys / 100 {
			f.put(f.random.IntN(keys))
		}
		x := must(f.backUp(f.Series))
		largest, longest = max(largest, x.Written), max(longest, len(x.Chains[0].Layers))
	}
	before := f.storedBytes()
	p := must(prune(f.Series, Retention{Keep: 3}))
	t.Logf("full: %d bytes; largest increment: %d; longest chain: %d; stored: %d, and %d after pruning", full, largest, longest, before, f.storedBytes())
	if largest*20 > full || longest > rewriteShare+2 || f.storedBytes() > full*8/5 || p.Freed != before-f.storedBytes() {
		t.Errorf("a bound is exceeded; freed %d bytes", p.Freed)
	}
	if names := f.requireRestorable(f.Series); len(names) != 3 {
		t.Errorf("%v remain", names)
	}
}

func TestEveryBackupRestoresAfterOthersArePruned(t *testing.T) {
	f, keys := newFixture(t, 200), 200
	for round := range 60 {
		for range []int{0, 1, 3, 10, 10, 30}[f.random.IntN(6)] {
			if i := f.random.IntN(keys); f.random.IntN(3) == 0 {
				delete(f.state, fmt.Sprintf("key%06d", i))
			} else {
				f.put(i)
			}
		}
		if keys++; round == 50 {
			clear(f.state)
		}
		must(f.backUp(f.Series))
		if names := must(f.Names()); len(names) > 4 {
			must(prune(f.Series, Retention{Delete: []string{names[f.random.IntN(len(names))]}}))
		}
		f.requireRestorable(f.Series)
	}
}

func TestChainOfAStateThatGrowsAtItsEndIsBounded(t *testing.T) {
	f := newFixture(t, 10)
	for range maxLayers + 5 {
		for range len(f.state)/30 + 1 {
			f.put(len(f.state))
		}
		must(f.backUp(f.Series)) // Commit refuses a longer chain
	}
	must(prune(f.Series, Retention{Keep: 1}))
	f.requireRestorable(f.Series)
}

func TestChainOfTheGreatestLengthStartsAgain(t *testing.T) {
	f := newFixture(t, 100)
	must(f.backUp(f.Series))
	layers := must(f.backUp(f.Series)).Chains[0].Layers
	layers = append(layers, slices.Repeat(layers[1:], maxLayers-2)...)
	w := must(f.Lock())
	if next := must(w.Extend(layers, f.state.export())); len(next) != 1 {
		t.Errorf("the chain has %d layers", len(next))
	}
	must(0, w.Close())
}

// TestFailureAtEveryWriteLosesNothing fills the disk from each operation on, and also cuts the power there.
func TestFailureAtEveryWriteLosesNothing(t *testing.T) {
	for _, what := range []string{"backup", "prune"} {
		for limit, done := 0, false; !done; limit++ {
			f := newFixture(t, 20)
			for i := range 4 {
				for key := range []int{1, 1, 20, 1}[i] {
					f.put(key)
				}
				must(f.backUp(f.Series))
			}
			keep, disk, left := must(f.Names()), f.FS.(*vfs.MemFS), limit
			failing := InDir(errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
					if left--; left < 0 {
						return syscall.ENOSPC
					}
				}
				return nil
			})), f.String())
			f.put(3)
			f.want["000005-19700101T000000Z"] = must(digestOf(f.state.export()))
			var err error
			if what == "backup" {
				if _, err = f.backUp(failing); err == nil {
					keep = append(keep, "000005-19700101T000000Z")
				}
			} else {
				_, err = prune(failing, Retention{Keep: 2})
				keep = keep[2:]
			}
			if done = left >= 0; done && err != nil {
				t.Fatal(err)
			}
			for _, percent := range []int{0, 50, 100} {
				f.mount(disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: f.random}))
				names := f.requireRestorable(f.Series)
				if slices.ContainsFunc(keep, func(name string) bool { return !slices.Contains(names, name) }) {
					t.Fatalf("%s with %d operations: %v remain, want %v", what, limit, names, keep)
				}
				x := must(f.backUp(f.Series))
				must(prune(f.Series, Retention{Keep: 1}))
				if f.requireRestorable(f.Series); len(must(f.FS.List("/backups/parts"))) != len(x.Parts()) || len(must(f.FS.List(f.String()))) != 3 {
					t.Fatalf("%s with %d operations has left files: %v", what, limit, must(f.FS.List(f.String())))
				}
			}
		}
	}
}

func TestDamageIsNamedAndStopsAPrune(t *testing.T) {
	f := newFixture(t, 100)
	must(f.backUp(f.Series))
	layer := must(f.backUp(f.Series)).Chains[0].Layers[1].Part
	names, path := must(f.Names()), f.Path(f.object(layer))
	overwrite := func(path string, size int64) {
		file := must(f.FS.Create(path, "test"))
		must(file.Write(make([]byte, size)))
		must(0, file.Close())
	}
	requireError := func(err error, text string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("got %v, want %q", err, text)
		}
	}
	overwrite(path, layer.Size)
	requireError(f.Check(layer), path+" does not match its checksum")
	_, err := prune(f.Series, Retention{Keep: 1})
	requireError(err, path+" does not match its checksum")
	must(0, f.FS.Remove(path))
	requireError(f.Check(layer), path+" is missing")
	_, err = prune(f.Series, Retention{Keep: 1})
	requireError(err, path+" is missing")
	overwrite("/backups/"+names[1]+"/index", 100)
	_, err = prune(f.Series, Retention{Keep: 1})
	requireError(err, names[1]+"/index does not match its checksum")
	_, err = prune(f.Series, Retention{Delete: names})
	requireError(err, "no backup would remain")
	must(prune(f.Series, Retention{Delete: names[1:]}))
	if left := f.requireRestorable(f.Series); !slices.Equal(left, names[:1]) {
		t.Errorf("%v remain", left)
	}
}

func TestPruneNeedsTheFilesOfEveryBackupThatRemains(t *testing.T) {
	f := newFixture(t, 10)
	var layers []Part
	for range 3 { // each is a full copy
		for key := range 10 {
			f.put(key)
		}
		layers = append(layers, must(f.backUp(f.Series)).Chains[0].Layers[0].Part)
	}
	must(0, f.FS.Remove(f.Path(f.object(layers[1]))))
	if _, err := prune(f.Series, Retention{Keep: 2}); err == nil || len(must(f.Names())) != 3 {
		t.Errorf("%v remain: %v", must(f.Names()), err)
	}
}

func TestRetention(t *testing.T) {
	names := []string{"1-20260301T010000Z", "2-20260301T020000Z", "3-20260305T010000Z", "4-20260306T010000Z", "5-20260306T020000Z", "6-20260306T030000Z"}
	for want, r := range map[string]Retention{
		"": {}, "1234": {Keep: 2}, "1245": {KeepDaily: 2}, "14": {Keep: 2, KeepDaily: 3}, "3": {Delete: names[2:3]}, "12346": {Keep: 1, Delete: names[5:]},
	} {
		got := ""
		for _, name := range r.expired(names) {
			got += name[:1]
		}
		if got != want {
			t.Errorf("%+v deletes %q, want %q", r, got, want)
		}
	}
}

func FuzzIndex(f *testing.F) {
	raw := (&Index{Machine: "key-value", Manifest: []byte("m"), Chains: []Chain{{Layers: []Layer{{To: []byte("k")}}}}}).encode()
	f.Add(raw[:len(raw)-sha256.Size])
	raw = (&Index{Archive: Archive{Groups: 1}, sealed: []byte("sealed")}).encode()
	f.Add(raw[:len(raw)-sha256.Size])
	f.Fuzz(func(t *testing.T, body []byte) {
		allocs.Decoder(t, allocs.Default, body, func(b []byte) {
			sum := sha256.Sum256(b)
			_, _ = decodeIndex(slices.Concat(b, sum[:]))
		})
		sum := sha256.Sum256(body)
		raw := slices.Concat(body, sum[:])
		if x, err := decodeIndex(raw); err == nil && !bytes.Equal(x.encode(), raw) {
			t.Errorf("%+v has another encoding", x)
		}
	})
}

func readLayer(raw []byte) (changes []change, err error) {
	r, err := newLayerReader(bytes.NewReader(raw))
	for more := err == nil; more; {
		if more, err = r.next(); more {
			value, ok := r.appendUnread(nil)
			if !ok {
				return changes, errLayer
			}
			changes = append(changes, change{engine.Entry{Key: bytes.Clone(r.Key), Kind: r.Kind, Value: value}, r.removed})
		}
	}
	return changes, err
}

// FuzzLayer takes its input as a file, and as what a file decompresses to.
func FuzzLayer(f *testing.F) {
	f.Add([]byte("\x02\x00\x02ab\x01v\x82\x01\x01c\x00"))
	f.Add([]byte("\x02\x00\x01a\xff\xff\xff\xff\x03"))
	f.Fuzz(func(t *testing.T, plain []byte) {
		_, _ = readLayer(append([]byte(layerMagic), plain...)) // it must not panic
		file := bytes.NewBufferString(layerMagic)
		deflate := must(flate.NewWriter(file, flate.NoCompression))
		must(deflate.Write(plain))
		must(0, deflate.Close())
		allocs.Check(t, len(plain), allocs.Limit{PerByte: 8, Fixed: 4 * bufferBytes}, func() {
			r := must(newLayerReader(bytes.NewReader(file.Bytes())))
			for more := true; more; {
				if more, _ = r.next(); more {
					_, more = r.appendUnread(nil)
				}
			}
		})
		changes, _ := readLayer(file.Bytes())
		file.Reset()
		w := must(newLayerWriter(file))
		for _, x := range changes {
			w.add(&x.Entry, x.removed)
		}
		must(0, w.close())
		if again, err := readLayer(file.Bytes()); err != nil || fmt.Sprint(again) != fmt.Sprint(changes) {
			t.Errorf("%v became %v: %v", changes, again, err)
		}
	})
}

func TestPruneKeepsTheLastCopyOfWhatIsBeingRestored(t *testing.T) {
	for _, c := range []struct {
		lacking []string // for each backup, a letter for each keyspace
		want    []uint64
	}{
		{[]string{"", "", "a", "a"}, []uint64{2, 4}},
		{[]string{"", "a", "a", "ab", "ab"}, []uint64{1, 3, 5}},
		{[]string{"", "a", ""}, []uint64{3}},
		{[]string{"", "b", strings.Repeat("a", maxMarks) + "b"}, []uint64{1, 2, 3}},
	} {
		f := newFixture(t, 5)
		for _, letters := range c.lacking {
			f.lacking = strings.Split(letters, "")
			must(f.backUp(f.Series))
		}
		p := must(prune(f.Series, Retention{Keep: 1}))
		var left []uint64
		for _, name := range f.requireRestorable(f.Series) {
			left = append(left, numberOf(name))
		}
		if !slices.Equal(left, c.want) || len(p.Spared) != len(left)-1 {
			t.Errorf("of %.5q, backups %v remain and %v were spared; want %v", c.lacking, left, p.Spared, c.want)
		}
	}
}

func TestPruneSparesAnIntactCopy(t *testing.T) {
	f := newFixture(t, 5)
	must(f.backUp(f.Series))
	f.put(0)
	layers := must(f.backUp(f.Series)).Chains[0].Layers
	f.lacking = []string{"a"}
	f.put(0)
	must(f.backUp(f.Series))
	if err := f.FS.Remove(f.Path(f.object(layers[len(layers)-1].Part))); err != nil {
		t.Fatal(err)
	}
	names := must(f.Names())
	if got := f.lastCopies(must(f.survey(names))); !slices.Equal(got, names[:1]) {
		t.Errorf("of %v, whose second is damaged, a prune spares %v", names, got)
	}
}
