package kv_test

import (
	"bytes"
	"testing"

	"github.com/tagma-db/tagma/kv"
)

// An As without a salt has its own tag, and an operation has only one encoding.
func TestZeroSaltDoesNotDecode(t *testing.T) {
	salt := [16]byte{0: 0xaa, 15: 0xbb}
	raw := kv.As{User: "ann", Salt: salt, Op: kv.Put{Key: []byte("k")}}.Encode()
	if _, err := kv.DecodeOp(raw); err != nil {
		t.Fatal(err)
	}
	if op, err := kv.DecodeOp(bytes.Replace(raw, salt[:], make([]byte, len(salt)), 1)); err == nil {
		t.Errorf("decoded %+v", op)
	}
}
