package series

import (
	"bytes"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
)

// The mark only follows the other fields, so an index without it is one of whole transactions.
func TestMarkOfPartialTransactionsIsOptional(t *testing.T) {
	whole, partial := &Index{Time: 1}, &Index{Time: 1, Partial: true}
	if got, want := codec.Encode(partial), append(codec.Encode(whole), 1); !bytes.Equal(got, want) {
		t.Errorf("a marked index is encoded as %x, want %x", got, want)
	}
	for _, x := range []*Index{whole, partial} {
		if got, err := decodeIndex(x.encode()); err != nil || got.Partial != x.Partial {
			t.Errorf("an index with Partial = %t is decoded as %+v, %v", x.Partial, got, err)
		}
	}
	if codec.Decode(append(codec.Encode(whole), 0), &Index{}) == nil {
		t.Error("an index of whole transactions has a second encoding")
	}
}
