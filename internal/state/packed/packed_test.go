package packed

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/merkle"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
)

func newEditor() *Editor {
	return &Editor{Nodes: rowstore.Emulate(storage.NewMemRows(), []byte{0}, 1<<16)}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// twins applies the same random changes to a packed tree and to package merkle's.
type twins struct {
	*Editor
	random *rand.Rand
	keys   [][]byte // ascending
	tree   Ref
	model  *merkle.Tree
}

// newTwins uses long keys for odd seeds, which makes deep trees that split by weight.
func newTwins(seed uint64) *twins {
	w := &twins{Editor: newEditor(), random: rand.New(rand.NewPCG(seed, 1)), model: merkle.New()}
	count, padding := 4000, 10
	if seed%2 == 1 {
		count, padding = 250, 14_000
	}
	for i := range count {
		key := binary.BigEndian.AppendUint16(make([]byte, padding), uint16(i))
		key[0] = byte(i / 100)
		w.keys = append(w.keys, append(key, make([]byte, w.random.IntN(3))...))
	}
	return w
}

func (w *twins) change() {
	keys, density, deletes := w.keys, []int{1, 1, 3, 100}[w.random.IntN(4)], []int{0, 0, 0, 50, 97, 100}[w.random.IntN(6)]
	if w.random.IntN(3) > 0 {
		keys = keys[w.random.IntN(len(keys)/2) : len(keys)-w.random.IntN(len(keys)/2)]
	}
	var rows []Row
	var changes []merkle.Change
	for _, key := range keys {
		if w.random.IntN(density) > 0 {
			continue
		}
		row := Row{key, wire.Digest{byte(w.random.IntN(2))}, w.random.Uint64N(2)}
		if w.random.IntN(100) < deletes {
			row.Length = Deleted
		}
		rows = append(rows, row)
		changes = append(changes, merkle.Change{Row: merkle.Row{Key: key, Value: row.Value, Length: row.Length}, Delete: row.Length == Deleted})
	}
	w.tree, w.model = w.Apply(w.tree, rows), must(w.model.Apply(changes))
}

func TestSameTreesAsMerkle(t *testing.T) {
	deepest := uint8(0)
	for seed := range uint64(6) {
		w := newTwins(seed)
		for step := range 40 {
			w.change()
			if step%5 == 0 {
				w.tree = w.Relocate(w.tree, &Relocation{Empties: func(segment uint32) bool { return segment%2 == 0 }, Budget: 1 << 40})
				w.Err = cmp.Or(w.Err, Verify(w.Nodes, w.tree))
			}
			if w.Err != nil || w.tree.Root() != w.model.Root() || w.tree.Rows != w.model.Len() {
				t.Fatalf("seed %d, step %d: the roots differ: %v", seed, step, w.Err)
			}
			at := merkle.Stand{Level: uint8(w.random.IntN(4)), Lo: w.keys[w.random.IntN(len(w.keys))]}
			if !bytes.Equal(must(Encode(w.Nodes, w.tree, at.Level, at.Lo)), must(w.model.Encoding(at))) {
				t.Fatalf("seed %d, step %d: the wire encodings differ", seed, step)
			}
			deepest = max(deepest, w.tree.Level)
		}
	}
	if deepest < 2 {
		t.Errorf("no root was above level %d", deepest)
	}
}

func TestSameDifferencesAsMerkle(t *testing.T) {
	w := newTwins(0)
	for step := range 50 {
		before := *w
		w.change()
		ours, theirs := NewDiffer(w.Nodes, before.tree, w.tree), must(merkle.NewDiffer(before.model, w.model))
		for {
			got, ok, err := ours.Next()
			want, more, modelErr := theirs.Next()
			if want.Delete {
				want.Value, want.Length = wire.Digest{}, Deleted
			}
			if cmp.Or(err, modelErr) != nil || ok != more || !bytes.Equal(got.Key, want.Key) || got.Value != want.Value || got.Length != want.Length {
				t.Fatalf("step %d: got %v, want %v: %v", step, got, want, err)
			}
			if !ok {
				break
			}
		}
	}
}

func TestFetchTakesOnlyWhatDiffersAndNothingWrong(t *testing.T) {
	w, into, local := newTwins(2), newEditor(), Ref{}
	fetch := func() (requested int) {
		f := Fetch{Editor: into, Window: 4, Local: local}
		for f.Start(w.tree.Root()); f.Fill(new(100)) && len(f.Wanted) > 0; requested++ {
			want := f.Wanted[w.random.IntN(len(f.Wanted))]
			raw := must(Encode(w.Nodes, w.tree, want.Level, want.Lo))
			wrong := bytes.Clone(raw)
			wrong[w.random.IntN(len(wrong))] ^= 1 << w.random.IntN(8)
			if f.Take(want.Digest, wrong) || !f.Take(want.Digest, raw) || f.Take(want.Digest, raw) {
				t.Fatal("a wrong or repeated node was taken, or the right one refused")
			}
		}
		if local = f.Tree; local.Root() != w.tree.Root() || Verify(into.Nodes, local) != nil {
			t.Fatal("the fetched tree differs")
		}
		return requested
	}
	for step := 0; step < 20 || w.tree.Level < 2; step++ {
		w.change()
		fetch()
	}
	c := Cursor{Nodes: w.Nodes}
	c.Seek(w.tree, nil, false)
	if w.tree = w.Apply(w.tree, []Row{{Key: c.Key(), Length: 7}}); fetch() != int(w.tree.Level)+1 {
		t.Error("one changed row cost more than one node per level")
	}
}

// FuzzNodes: no input makes a reader panic, a wire encoding is canonical, and Verify accepts
// no forged node, although its checksum is right.
func FuzzNodes(f *testing.F) {
	var rows []Row
	for i := range byte(50) {
		rows = append(rows, Row{Key: []byte{1, i}, Length: uint64(i)})
	}
	e := newEditor()
	for tree, level := e.Build(rows), uint8(0); level < 2; level++ {
		f.Add(must(Encode(e.Nodes, tree, level, nil)))
		f.Add(must(e.Nodes.Read(must(Locate(e.Nodes, tree, level, nil)).Address, nil)))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Default, raw, func(b []byte) { decode(b) })
		e := newEditor()
		tree := e.Build(rows)
		mutation.Around(t, raw, func(raw []byte) {
			if level, entries := decode(raw); entries != nil {
				r := e.packer.pack(level, entries, nil)
				if r.Rows = 1; !bytes.Equal(must(Encode(e.Nodes, e.store(r, e.packer.raw, nil), level, nil)), raw) {
					t.Fatalf("%x is not canonical", raw)
				}
			}
			for level := range uint8(2) {
				genuine := must(Locate(e.Nodes, tree, level, nil))
				forged := e.store(genuine, raw, nil)
				c := Cursor{Nodes: e.Nodes}
				for c.Seek(forged, nil, false); c.Key() != nil; c.Step(false) {
					c.Row()
				}
				if (Verify(e.Nodes, forged) == nil) != bytes.Equal(raw, must(e.Nodes.Read(genuine.Address, nil))) {
					t.Fatalf("wrong verdict on %x", raw)
				}
			}
		})
	})
}
