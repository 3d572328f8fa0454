package engine

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/storage"
)

func TestValuesLooksUpRowsThatAreFarApart(t *testing.T) {
	const rows, valueBytes = 8000, 4
	value := func(i int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(i)) }
	key := func(i int) []byte { return append([]byte{SpaceRows, 0, 0}, value(i)...) }
	e := must(Open(Options{Store: storage.NewMemRows(), Run: func(run, done func()) { run(); done() }}))
	for i := range rows {
		e.Write(Set, key(i), value(i))
	}
	e.Hash(e.Freeze(1, nil), true, nil, func(wire.Digest) {})
	e.SaveUpTo(1)
	e.Write(Delete, key(rows/2), nil)
	v := e.Freeze(2, nil)
	e.Hash(v, false, nil, func(wire.Digest) {})

	for _, c := range []struct{ from, stride, keys, served, maxSkipped int }{
		{from: 0, stride: 1, keys: 200, served: 200},
		{from: 1, stride: 40, keys: 200, served: 200, maxSkipped: (200/lookupRun + 1) * maxSkipRows},
		{from: 0, stride: 40, keys: 200, served: 100, maxSkipped: 2 * maxSkipRows},    // up to the deleted row
		{from: rows - 399, stride: 40, keys: 20, served: 10, maxSkipped: maxSkipRows}, // up to the last row
	} {
		var keys [][]byte
		for i := range c.keys {
			keys = append(keys, key(c.from+i*c.stride))
		}
		served := 0
		skipped := v.Values(keys, func(got []byte) bool {
			if want := value(c.from + served*c.stride); !bytes.Equal(got, want) {
				t.Fatalf("%+v: value %d is %x, not %x", c, served, got, want)
			}
			served++
			return true
		})
		if served != c.served || skipped/valueBytes > c.maxSkipped {
			t.Errorf("%+v: %d rows were served, and %d skipped", c, served, skipped/valueBytes)
		}
	}
}
