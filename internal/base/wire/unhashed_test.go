package wire

import (
	"bytes"
	"crypto/sha256"
	"testing"
)

func TestUnhashedFramesHaveTheSameBytesAndDigest(t *testing.T) {
	h, body := Header{Kind: 3, Group: 4, Author: 1}, []byte("body")
	want := Encode(h, body).Raw()
	decoded, err := DecodeUnhashed(want)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range []*Frame{decoded, EncodeUnhashed(h, len(body), func(w *Writer) { w.Raw(body) })} {
		if !bytes.Equal(f.Raw(), want) || f.Digest() != sha256.Sum256(want) {
			t.Errorf("frame %x with digest %v", f.Raw(), f.Digest())
		}
	}
}
