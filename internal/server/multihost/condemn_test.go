package multihost

import (
	"bytes"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func FuzzExport(f *testing.F) {
	f.Add(codec.Encode(&Export{Records: [][]byte{{1, 2}, {3}}}))
	f.Add(codec.Encode(&Export{Records: [][]byte{{}}}))
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Default, raw, func(b []byte) { _ = codec.Decode(b, new(Export)) })
		var x Export
		empty := func(record []byte) bool { return len(record) == 0 }
		if codec.Decode(raw, &x) == nil && (!bytes.Equal(codec.Encode(&x), raw) || slices.ContainsFunc(x.Records, empty)) {
			t.Errorf("%x decodes as %+v", raw, x)
		}
	})
}
