package placement

import (
	"bytes"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
)

// FuzzChange: what is taken for a change is one that was signed, and encodes to the
// same bytes.
func FuzzChange(f *testing.F) {
	cluster := wire.Digest{1}
	for _, n := range []int{1, 4, 7} {
		op := Sign(cluster, first(n).Replace(0, Node{Key: key(9).Public()}), key(50), key(9))
		f.Add(op)
		for i := range op {
			f.Add(op[:i])
		}
	}
	f.Fuzz(func(t *testing.T, op []byte) {
		allocs.Decoder(t, allocs.Default, op, func(b []byte) { _, _ = Open(cluster, b, auth.Ed25519{}) })
		mutation.Around(t, op, func(op []byte) {
			c, err := Open(cluster, op, auth.Ed25519{})
			if err == nil && !bytes.Equal(c.Next.Encode(), wireBody(t, op)[len(c.By)+ownerSize:]) {
				t.Fatalf("%x is not canonical", op)
			}
		})
	})
}

func wireBody(t *testing.T, op []byte) []byte {
	f, err := wire.Decode(op)
	if err != nil {
		t.Fatal(err)
	}
	return f.Body
}

// FuzzConfiguration reaches the members without passing a signature.
func FuzzConfiguration(f *testing.F) {
	for _, n := range []int{1, 4, 7} {
		raw := first(n).Encode()
		f.Add(raw)
		for i := range raw {
			f.Add(raw[:i])
		}
	}
	old := first(4)
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Default, raw, func(b []byte) { _, _ = Decode(b) })
		mutation.Around(t, raw, func(raw []byte) {
			c, err := Decode(raw)
			if err != nil {
				return
			}
			if !bytes.Equal(c.Encode(), raw) {
				t.Fatalf("%x is not canonical", raw)
			}
			rules := Rules{Renewal: true}
			if rules.Judge(old, &Change{Next: c, By: key(50).Public()}) == nil {
				t.Fatalf("%x: a stranger may change the members", raw)
			}
		})
	})
}
