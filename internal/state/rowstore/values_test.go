package rowstore

import (
	"bytes"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
)

func TestValuesKeepTheNewestWritesWithinTheLimit(t *testing.T) {
	const size, room = 1024, 20
	c := NewValues(room * (size + valueOverhead))
	value := func(i byte) []byte { return bytes.Repeat([]byte{i}, size) }
	expect := func(when string, first, last byte, more ...byte) {
		t.Helper()
		for i := range byte(100) {
			got, want := c.Get(wire.Digest{i}), (first <= i && i <= last) || slices.Contains(more, i)
			if want != (got != nil) || (want && !bytes.Equal(got, value(i))) {
				t.Fatalf("%s: value %d has %d bytes; it should be cached: %v", when, i, len(got), want)
			}
		}
	}
	for i := range byte(50) {
		written := value(i)
		c.AddWritten(wire.Digest{i}, written)
		c.AddWritten(wire.Digest{i}, written)
		clear(written)
	}
	expect("after the writes", 30, 49)
	c.AddRead(wire.Digest{60}, value(60))
	c.AddWritten(wire.Digest{61}, make([]byte, MinCachedValue-1))
	c.AddWritten(wire.Digest{62}, make([]byte, 2*size))
	expect("after a read, a small write and a large one", 30, 49)
	c.Remove(wire.Digest{49})
	c.AddRead(wire.Digest{60}, value(60))
	expect("after a read into free room", 30, 48, 60)
	c.SetLimit(3 * (size + valueOverhead))
	expect("with a lower limit", 47, 48, 60)
}
