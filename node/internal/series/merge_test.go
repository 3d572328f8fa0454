package series

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

// A forged index can list one small object, which expands a thousandfold, as every layer of a chain.
func TestMergeHoldsOneValueAtATime(t *testing.T) {
	f, value := newFixture(t, 0), make([]byte, 4<<20)
	w := must(f.Create(Recipients{}))
	layers := must(w.Extend(nil, func(yield func(engine.Entry) bool) error {
		yield(engine.Entry{Key: []byte("key"), Kind: engine.EntryRow, Value: value})
		return nil
	}))
	must(w.Commit(&Index{Chains: []Chain{{Layers: layers}}}))
	must(0, w.Close())
	allocs.Check(t, len(value), allocs.Limit{PerByte: 16}, func() {
		read := 0
		err := f.Read(&Chain{Layers: slices.Repeat(layers, 20)}, func(x engine.Entry) bool { read += len(x.Value); return true })
		if err != nil || read != len(value) {
			t.Errorf("read %d bytes: %v", read, err)
		}
	})
}

func TestValueThatEndsEarlyIsDamage(t *testing.T) {
	var raw bytes.Buffer
	out := must(newLayerWriter(&raw))
	must(out.out.Write([]byte{byte(engine.EntryRow), 0, 1, 'k', 2, 'v'}))
	must(0, out.close())
	f := newFixture(t, 0)
	w := must(f.Create(Recipients{}))
	c := Chain{Layers: []Layer{{Part: must(w.Put(raw.Bytes()))}}}
	must(w.Commit(&Index{Chains: []Chain{c}}))
	must(0, w.Close())
	if err := f.Read(&c, func(x engine.Entry) bool { t.Errorf("read %q", x.Value); return true }); !errors.Is(err, errLayer) {
		t.Errorf("got %v", err)
	}
}
