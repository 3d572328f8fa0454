package wire

import (
	"bytes"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"slices"
	"testing"
)

func blankRequests(count int) (frames []*Frame) {
	for i := range count {
		frames = append(frames, Encode(Header{Kind: kindRequest, Cluster: Digest{1}, Author: NoAuthor}, fmt.Append(nil, "request ", i)))
	}
	return frames
}

// hashSign stands for a signature.
func hashSign(statement []byte) []byte {
	sum := sha512.Sum512(statement)
	return sum[:]
}

func isSigned(raw []byte) bool {
	f, err := Decode(raw)
	return err == nil && bytes.Equal(f.Signature, hashSign(f.Statement()))
}

func TestEveryRequestOfATreeIsValidAlone(t *testing.T) {
	for count := range 131 {
		frames, signatures := blankRequests(count), 0
		SignTogether(frames, func(statement []byte) []byte {
			signatures++
			return hashSign(statement)
		})
		if want := (count + 63) / 64; signatures != want {
			t.Errorf("%d requests took %d signatures, want %d", count, signatures, want)
		}
		for i, original := range blankRequests(count) {
			f, alone := frames[i], i == count-1 && i%64 == 0
			if !isSigned(f.Raw()) || f.Header != original.Header || !bytes.Equal(f.Body, original.Body) || f.SharesSignature() == alone {
				t.Fatalf("request %d of %d is %x", i, count, f.Raw())
			}
		}
	}
}

func TestSharedSignatureCoversEveryByte(t *testing.T) {
	frames := blankRequests(5)
	SignTogether(frames, hashSign)
	f := frames[2]
	for i := range f.Raw() {
		raw := bytes.Clone(f.Raw())
		if raw[i] ^= 1; isSigned(raw) {
			t.Errorf("byte %d can be changed", i)
		}
	}
	ordinary := blankRequests(1)
	SignTogether(ordinary, hashSign)
	for name, forged := range map[string]*Frame{
		"without its path":                  seal(bytes.Clone(f.content()), f.Signature, nil),
		"with a shorter path":               seal(bytes.Clone(f.content()), f.Signature, f.path()[digestSize:]),
		"with its neighbour's path":         seal(bytes.Clone(f.content()), f.Signature, frames[3].path()),
		"an ordinary signature with a path": seal(bytes.Clone(ordinary[0].content()), ordinary[0].Signature, f.path()),
	} {
		if isSigned(forged.Raw()) {
			t.Errorf("%s: it is valid", name)
		}
	}
}

func TestOnlyRequestsHaveShortPaths(t *testing.T) {
	withPath := func(kind uint8, digests int) error {
		w := Writer{B: slices.Clone(Encode(Header{Kind: kind}, nil).content())}
		w.U16(uint16(trailerSize + digests*digestSize))
		w.Raw(make([]byte, SignatureSize))
		w.U8(uint8(digests))
		w.Raw(make([]byte, digests*digestSize))
		_, err := Decode(w.B)
		return err
	}
	for kind := range 256 {
		for digests := range maxPath + 2 {
			want := digests == 0 || (kind == kindRequest && digests <= maxPath)
			if err := withPath(uint8(kind), digests); (err == nil) != want {
				t.Errorf("kind %d with %d digests: %v", kind, digests, err)
			}
		}
	}
}

// The golden frames have a constant signature, so they do not pin what is signed.
func TestStatementOfASharedSignature(t *testing.T) {
	frames := blankRequests(2)
	var leaves [][]byte
	for _, f := range frames {
		leaf := sha256.Sum256(f.Statement())
		leaves = append(leaves, leaf[:])
	}
	slices.SortFunc(leaves, bytes.Compare)
	root := sha256.Sum256(slices.Concat([]byte{1}, leaves[0], leaves[1]))
	want := Encode(Header{Kind: 0x88, Author: NoAuthor}, root[:]).Statement()
	SignTogether(frames, hashSign)
	for i, f := range frames {
		if !bytes.Equal(f.Statement(), want) {
			t.Errorf("request %d has the statement %x, want %x", i, f.Statement(), want)
		}
	}
}
