package rowdigest

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

// example returns a result with two long values, its outline, and the page of each.
func example() (result, outline []byte, sent, outlined Page) {
	var r, o wire.Writer
	for i, key := range []string{"a", "bb"} {
		head, value := Head{byte(i)}, bytes.Repeat([]byte(key), minValueBytes)
		r.Raw([]byte("between"))
		o.Raw([]byte("between"))
		sent.Offsets, sent.Heads = append(sent.Offsets, uint32(len(r.B))), append(sent.Heads, head)
		outlined.Offsets = append(outlined.Offsets, uint32(len(o.B)))
		row := wire.Writer{B: head[:]}
		row.Bytes([]byte(key))
		digest := sha256.Sum256(append(row.B, value...))
		r.Bytes([]byte(key))
		r.Bytes(value)
		o.Bytes([]byte(key))
		o.U32(uint32(len(value)))
		o.Raw(digest[:])
	}
	return append(r.B, "end"...), append(o.B, "end"...), sent, outlined
}

func TestTheDigestOfAPageBindsEveryBit(t *testing.T) {
	result, outline, sent, outlined := example()
	page, want := sent.Encode(), outlined.SumOutline(outline)
	if got, ok := SumResult(result, page); !ok || got != want {
		t.Fatalf("the receiver computes %v, and a witness %v", got, want)
	}
	for name, part := range map[string][]byte{"result": result, "page": page} {
		for bit := range 8 * len(part) {
			part[bit/8] ^= 1 << (bit % 8)
			if got, _ := SumResult(result, page); got == want {
				t.Errorf("bit %d of the %s does not count", bit, name)
			}
			part[bit/8] ^= 1 << (bit % 8)
		}
	}
}

func TestAnOutlineDoesNotPassForAResult(t *testing.T) {
	result, outline, sent, outlined := example()
	half := slices.Concat(result[:sent.Offsets[1]], outline[outlined.Offsets[1]:])
	first := Page{Offsets: sent.Offsets[:1], Heads: sent.Heads[:1]}
	if got, ok := SumResult(half, first.Encode()); !ok || got == outlined.SumOutline(outline) {
		t.Errorf("a result with a digest in place of its second value has the digest %v, %v", got, ok)
	}
	if Sum(outline) == sha256.Sum256(outline) {
		t.Error("the plain digest of an outline is the one that witnesses vouch for")
	}
}

func TestPagesThatDoNotFitAreRefused(t *testing.T) {
	result, _, sent, _ := example()
	at := func(offsets ...uint32) []byte { return (&Page{Offsets: offsets, Heads: sent.Heads}).Encode() }
	var short wire.Writer
	short.Bytes([]byte("key"))
	short.Bytes(make([]byte, minValueBytes-1))
	for name, c := range map[string]struct{ result, page []byte }{
		"no entry":         {result, nil},
		"half an entry":    {result, sent.Encode()[:entryBytes+1]},
		"descending":       {result, at(sent.Offsets[1], sent.Offsets[0])},
		"twice":            {result, at(sent.Offsets[0], sent.Offsets[0])},
		"beyond the end":   {result, at(uint32(len(result) + 1))},
		"a value is cut":   {result[:len(result)-4], sent.Encode()},
		"a value is short": {short.B, at(0)},
	} {
		if _, ok := SumResult(c.result, c.page); ok {
			t.Errorf("%s: it has a digest", name)
		}
	}
}

func FuzzPage(f *testing.F) {
	result, outline, sent, outlined := example()
	f.Add(result, sent.Encode())
	f.Add(outline, sent.Encode())
	f.Fuzz(func(t *testing.T, other, page []byte) {
		var got wire.Digest
		allocs.Check(t, len(other)+len(page), allocs.Default, func() { got, _ = SumResult(other, page) })
		if same := bytes.Equal(other, result) && bytes.Equal(page, sent.Encode()); same != (got == outlined.SumOutline(outline)) {
			t.Fatalf("%x with %x has the digest %v", other, page, got)
		}
	})
}
