package message

import (
	"bytes"
	"testing"

	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
)

func FuzzReadPoint(f *testing.F) {
	f.Add(ReadPoint{}.Encode())
	f.Add(ReadPoint{Slot: 7, Long: true}.Encode())
	f.Add(ReadPoint{Slot: 7, Long: true, RowDigests: true}.Encode())
	cut := func(last []byte) (*Read, ReadPoint, bool) { return (&Read{Ops: [][]byte{{1}, last}}).CutPoint() }
	f.Fuzz(func(t *testing.T, seed []byte) {
		allocs.Decoder(t, allocs.Default, seed, func(op []byte) { cut(op) })
		mutation.Around(t, seed, func(op []byte) {
			if rest, point, ok := cut(op); ok != (len(rest.Ops) == 1) || ok != bytes.Equal(point.Encode(), op) {
				t.Fatalf("%x gives %+v, %v, and leaves %d operations", op, point, ok, len(rest.Ops))
			}
		})
	})
}

func TestIndexedReadsAreBounded(t *testing.T) {
	for name, ops := range map[string][][]byte{
		"no operation":  {ReadPoint{}.Encode()},
		"too large":     {make([]byte, MaxIndexedBytes), {1}, ReadPoint{}.Encode()},
		"two long ones": {{1}, {1}, ReadPoint{Long: true}.Encode()},
		"short digests": {{1}, ReadPoint{RowDigests: true}.Encode()},
		"a false flag":  {{1}, append(ReadPoint{Long: true}.Encode(), 0)},
	} {
		if _, _, ok := (&Read{Ops: ops}).CutPoint(); ok {
			t.Errorf("%s: it is an indexed read", name)
		}
	}
}
