package space

import (
	"bytes"
	"testing"
)

func FuzzDecode(f *testing.F) {
	f.Add(Page{Keyspaces: []Keyspace{{Name: "a", Bytes: 7, Counted: true}, {Deleting: true}}, More: true}.Encode())
	f.Add(Report{1, 2, 3, 4, 5, true}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if p, err := DecodePage(b); err == nil && !bytes.Equal(p.Encode(), b) {
			t.Errorf("%x decodes to %+v, which encodes differently", b, p)
		}
		if r, err := DecodeReport(b); err == nil && !bytes.Equal(r.Encode(), b) {
			t.Errorf("%x decodes to %+v, which encodes differently", b, r)
		}
	})
}
