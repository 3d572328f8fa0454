package engine

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func emptyEngine() *Engine {
	return must(Open(Options{Store: storage.NewMemRows(), Run: func(work, done func()) { work(); done() }}))
}

func exported(e *Engine) (entries []Entry) {
	for x := range e.Export {
		entries = append(entries, Entry{bytes.Clone(x.Key), x.Kind, bytes.Clone(x.Value)})
	}
	return entries
}

// savedStates yields an engine at each checkpoint of a history.
func savedStates(slots []slot, visit func(e *Engine, seq uint64, s *slot)) {
	e := emptyEngine()
	for seq := uint64(1); seq < uint64(len(slots)); seq++ {
		s := &slots[seq]
		for _, w := range s.writes {
			e.Write(w.op, w.key, w.value)
		}
		if e.EndSlot(seq, s.head.Record); s.checkpoint {
			v := e.Freeze(seq, s.head.Record)
			e.Hash(v, s.boundary, nil, func(wire.Digest) {})
			e.SaveUpTo(seq)
			e.Release(v)
			visit(e, seq, s)
		}
	}
}

func TestLoadOfAnExportHasTheSameRootAndRows(t *testing.T) {
	kinds, levels := map[EntryKind]bool{}, map[byte]bool{}
	savedStates(history(1, 18, 12_000), func(e *Engine, seq uint64, s *slot) {
		entries, loaded := exported(e), emptyEngine()
		root, err := loaded.Load(seq, s.head.Record, slices.Values(entries))
		if err != nil || e.Err() != nil || root != s.head.Root() {
			t.Fatalf("slot %d: the root is %v, want %v: %v, %v", seq, root, s.head.Root(), err, e.Err())
		}
		if err := loaded.Verify(); err != nil {
			t.Fatalf("slot %d: %v", seq, err)
		}
		for _, x := range entries {
			if kinds[x.Kind] = true; x.Kind == EntrySeparator {
				levels[x.Value[0]] = true
			}
		}
	})
	if len(kinds) != int(EntryRow)+1 || len(levels) < 2 {
		t.Errorf("the history has only the kinds %v and the levels %v", kinds, levels)
	}
}

// FuzzLoad changes, drops or repeats one entry. The result is refused or has another root.
func FuzzLoad(f *testing.F) {
	var entries []Entry
	var head *Head
	savedStates(history(2, 10, 600), func(e *Engine, _ uint64, s *slot) { entries, head = exported(e), &s.head })
	for at, x := range entries {
		if x.Kind == EntrySeparator || at%100 == 0 {
			f.Add(uint16(at), x.Key, byte(x.Kind), []byte{byte(at % 4)}, byte(at%3))
		}
	}
	f.Fuzz(func(t *testing.T, place uint16, key []byte, kind byte, value []byte, replaced byte) {
		at := int(place) % len(entries)
		edited := slices.Replace(slices.Clone(entries), at, min(at+int(replaced%3), len(entries)), Entry{key, EntryKind(kind), value})
		size := 0
		for _, x := range edited {
			size += len(x.Key) + len(x.Value)
		}
		allocs.Check(t, size, allocs.Default, func() { _, _ = emptyEngine().Load(10, head.Record, slices.Values(edited)) })
		e := emptyEngine()
		root, err := e.Load(10, head.Record, slices.Values(edited))
		same := slices.EqualFunc(entries, edited, func(a, b Entry) bool { return a.Compare(&b) == 0 && bytes.Equal(a.Value, b.Value) })
		if accepted := err == nil && root == head.Root() && e.Verify() == nil; accepted != same {
			t.Errorf("accepted: %t; unchanged: %t; %v", accepted, same, err)
		}
	})
}

func TestDigestsGiveTheRootButNoCompleteState(t *testing.T) {
	savedStates(history(3, 10, 600), func(e *Engine, seq uint64, s *slot) {
		entries, loaded := exported(e), emptyEngine()
		for i := range entries {
			entries[i] = entries[i].WithoutValue()
		}
		root, err := loaded.Load(seq, s.head.Record, slices.Values(entries))
		if err != nil || root != s.head.Root() || !reflect.DeepEqual(exported(loaded), entries) {
			t.Fatalf("slot %d: the digests give another state: %v", seq, err)
		}
		at := slices.IndexFunc(entries, func(x Entry) bool { return x.Kind == EntryDigest })
		if at < 0 {
			return
		}
		all := func(*Entry) bool { return true }
		others := func(x *Entry) bool { return x.Compare(&entries[at]) != 0 }
		if loaded.VerifyExcept(all) != nil || loaded.VerifyExcept(others) == nil || loaded.Verify() == nil {
			t.Errorf("slot %d: exactly the omitted rows may be missing", seq)
		}
		batch := loaded.Local()
		batch.Set(entries[at].Key, []byte("another value"))
		if batch.Commit(); loaded.VerifyExcept(all) == nil {
			t.Errorf("slot %d: a wrong row passes as an omitted one", seq)
		}
	})
}

func TestLoadRefusesARepeatedEntry(t *testing.T) {
	var entries []Entry
	savedStates(history(2, 10, 600), func(e *Engine, _ uint64, _ *slot) { entries = exported(e) })
	for kind := range EntryRow + 1 {
		at := slices.IndexFunc(entries, func(x Entry) bool { return x.Kind == kind })
		if at < 0 {
			t.Fatalf("the export has no entry of kind %d", kind)
		}
		if _, err := emptyEngine().Load(10, nil, slices.Values(slices.Concat(entries[:at+1], entries[at:]))); err == nil {
			t.Errorf("a repeated entry of kind %d is accepted", kind)
		}
	}
}
