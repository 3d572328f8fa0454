package codec

import (
	"bytes"
	"math"
	"testing"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

type varint uint64

func (v *varint) Code(c *Coder) { Varint(c, v) }

func TestVarintHasOneEncoding(t *testing.T) {
	for want, size := range map[varint]int{0: 1, 127: 1, 128: 2, 1 << 21: 4, math.MaxUint64: 10} {
		var got varint
		if raw := Encode(&want); len(raw) != size || Decode(raw, &got) != nil || got != want {
			t.Errorf("%d is %x, which reads as %d", want, raw, got)
		}
	}
	long := bytes.Repeat([]byte{0xff}, 9)
	for _, raw := range [][]byte{nil, {0x80}, {0x80, 0}, append(long, 2), append(long[:9:9], 0x81, 1)} {
		if Decode(raw, new(varint)) == nil {
			t.Errorf("%x is accepted", raw)
		}
	}
}

func FuzzVarint(f *testing.F) {
	f.Add([]byte{0x80, 1})
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Default, raw, func(b []byte) { _ = Decode(b, new(varint)) })
		if v := new(varint); Decode(raw, v) == nil && !bytes.Equal(Encode(v), raw) {
			t.Fatalf("%x is a second encoding of %d", raw, *v)
		}
	})
}
