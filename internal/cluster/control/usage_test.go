package control

import (
	"bytes"
	"testing"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

func FuzzDecodeUsage(f *testing.F) {
	f.Add(KeyspacePage{Keyspaces: []KeyspaceUsage{{Name: "a", Bytes: 7, Counted: true}, {Deleting: true}}, More: true}.Encode())
	f.Add(UsageReport{1, 2, 3, 4, 5, true}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		allocs.Decoder(t, allocs.Default, b, func(b []byte) {
			_, _ = DecodeKeyspacePage(b)
			_, _ = DecodeUsageReport(b)
		})
		if p, err := DecodeKeyspacePage(b); err == nil && !bytes.Equal(p.Encode(), b) {
			t.Errorf("%x decodes to %+v, which encodes differently", b, p)
		}
		if r, err := DecodeUsageReport(b); err == nil && !bytes.Equal(r.Encode(), b) {
			t.Errorf("%x decodes to %+v, which encodes differently", b, r)
		}
	})
}
