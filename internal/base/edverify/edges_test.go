package edverify

import (
	"bytes"
	"crypto/sha512"
	"slices"
	"testing"

	"filippo.io/edwards25519"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

func hashed(parts ...[]byte) *edwards25519.Scalar {
	h := sha512.Sum512(slices.Concat(parts...))
	return must(new(edwards25519.Scalar).SetUniformBytes(h[:]))
}

// signAs signs with the secret of testSigner(seed) in the name of any key. R is shifted by a point, unless that is nil.
func signAs(seed byte, key auth.PublicKey, statement []byte, shift *edwards25519.Point) []byte {
	h := sha512.Sum512(bytes.Repeat([]byte{seed}, 32))
	secret, nonce := must(new(edwards25519.Scalar).SetBytesWithClamping(h[:32])), hashed(statement)
	r := new(edwards25519.Point).ScalarBaseMult(nonce)
	if shift != nil {
		r.Add(r, shift)
	}
	return slices.Concat(r.Bytes(), nonce.MultiplyAdd(hashed(r.Bytes(), key[:], statement), secret, nonce).Bytes())
}

// torsion returns the eight points of small order.
func torsion() []*edwards25519.Point {
	key := smallOrder()
	points := []*edwards25519.Point{edwards25519.NewIdentityPoint(), must(new(edwards25519.Point).SetBytes(key[:]))}
	for len(points) < 8 {
		points = append(points, new(edwards25519.Point).Add(points[len(points)-1], points[1]))
	}
	return points
}

// mixedOrder returns the key of testSigner(1), shifted by each point of small order.
func mixedOrder() (keys []auth.PublicKey) {
	key := testSigner(1).Public()
	for _, p := range torsion() {
		keys = append(keys, auth.PublicKey(p.Add(p, must(new(edwards25519.Point).SetBytes(key[:]))).Bytes()))
	}
	return keys
}

// oddEncodings returns the points of small order in all their encodings, also y ≥ p and −0, and two that are no points.
func oddEncodings() (all []auth.PublicKey) {
	for _, p := range torsion() {
		all = append(all, auth.PublicKey(p.Bytes()))
	}
	all = append(all, auth.PublicKey{0: 1, 31: 0x80}, auth.PublicKey(append([]byte{0xec}, bytes.Repeat([]byte{0xff}, 31)...)))
	for _, low := range []byte{0xed, 0xee, 0xef} { // y = p, p + 1 and p + 2
		for _, high := range []byte{0x7f, 0xff} {
			all = append(all, auth.PublicKey(slices.Concat([]byte{low}, bytes.Repeat([]byte{0xff}, 30), []byte{high})))
		}
	}
	return all
}

// edgeScalars are 0, 1, L − 1, and those in which all digits of a layout are on either side of a carry.
func edgeScalars() []*edwards25519.Scalar {
	one := must(new(edwards25519.Scalar).SetCanonicalBytes(append([]byte{1}, make([]byte, 31)...)))
	all := []*edwards25519.Scalar{edwards25519.NewScalar(), one, new(edwards25519.Scalar).Negate(one)}
	for _, l := range []layout{wide, compact} {
		for _, digit := range []int{1, l.width() - 1, l.width(), l.width() + 1, 2*l.width() - 1} {
			k := make([]byte, 32)
			for bit := range 252 {
				k[bit/8] |= byte(digit>>(bit%l.bits)&1) << (bit % 8)
			}
			all = append(all, must(new(edwards25519.Scalar).SetCanonicalBytes(k)))
		}
	}
	return all
}

// A hash chooses the scalar of a key, so only this test can give the tables their edge cases.
func TestTablesMultiplyEdgeScalars(t *testing.T) {
	for _, key := range []auth.PublicKey{mixedOrder()[0], mixedOrder()[1], smallOrder(), {1}} {
		p := must(new(edwards25519.Point).SetBytes(key[:]))
		for _, l := range []layout{wide, compact} {
			table := newTable(p, l)
			for _, k := range edgeScalars() {
				if got := table.times(k.Bytes()); !bytes.Equal(got.encode(), new(edwards25519.Point).ScalarMult(k, p).Bytes()) {
					t.Errorf("layout %v: wrong product of %v and %x", l, key, k.Bytes())
				}
			}
		}
	}
}

// sameVerdict fails unless all verifiers agree with the standard library, and returns its verdict.
func sameVerdict(t *testing.T, verifiers []*Verifier, key auth.PublicKey, statement, signature []byte) bool {
	want := auth.Ed25519{}.Verify(key, statement, signature)
	for i, v := range verifiers {
		if v.Verify(key, statement, signature) != want {
			t.Fatalf("verifier %d, key %v, message %x, signature %x: the standard library says %v", i, key, statement, signature, want)
		}
	}
	return want
}

// These are the signatures on which implementations of Ed25519 differ.
func TestTablesAgreeOnEdgePoints(t *testing.T) {
	keys := append(mixedOrder(), oddEncodings()...)
	verifiers := []*Verifier{tablesOf(keys), compactOf(keys...)}
	mixed, small := map[bool]int{}, map[bool]int{}
	for i, key := range mixedOrder() {
		for j, shift := range torsion() {
			statement := []byte{byte(i), byte(j)}
			mixed[sameVerdict(t, verifiers, key, statement, signAs(1, key, statement, shift))]++
		}
	}
	for _, key := range oddEncodings() {
		for j, r := range oddEncodings() {
			small[sameVerdict(t, verifiers, key, []byte{byte(j)}, slices.Concat(r[:], make([]byte, 32)))]++
		}
	}
	for _, s := range edgeScalars() { // under the neutral key, R = [S]B signs everything
		signature := slices.Concat(new(edwards25519.Point).ScalarBaseMult(s).Bytes(), s.Bytes())
		if !sameVerdict(t, verifiers, auth.PublicKey{1}, nil, signature) {
			t.Errorf("S = %x is refused", s.Bytes())
		}
	}
	if min(mixed[true], mixed[false], small[true], small[false]) < 4 {
		t.Errorf("verdicts %v under keys of mixed order and %v under those of small order: a case is not tested", mixed, small)
	}
}

// FuzzCompactTables tries any key, and signatures that are valid but for a point of small order and a mask.
func FuzzCompactTables(f *testing.F) {
	v, mixed, shifts := New(0, anyKey), mixedOrder(), torsion()
	for i, key := range oddEncodings() {
		f.Add(key[:], []byte("m"), []byte{}, uint8(9*i))
	}
	f.Add([]byte{}, []byte("m"), []byte{}, uint8(0))
	f.Add([]byte{}, []byte("m"), append(make([]byte, 63), 0x10), uint8(0))
	f.Fuzz(func(t *testing.T, raw, statement, mask []byte, shift uint8) {
		key := mixed[shift%8]
		copy(key[:], raw)
		signature := signAs(1, key, statement, shifts[shift/8%8])
		for i, b := range mask[:min(len(mask), len(signature))] {
			signature[i] ^= b
		}
		table, got := keyTable(key, compact), false
		allocs.Check(t, len(statement)+len(signature), allocs.Default, func() { got = v.verifyWith(table, key, statement, signature) })
		if want := (auth.Ed25519{}).Verify(key, statement, signature); got != want {
			t.Fatalf("key %v, message %x, signature %x: the standard library says %v", key, statement, signature, want)
		}
	})
}

func BenchmarkCompactTable(b *testing.B) {
	key := testSigner(1).Public()
	for b.Loop() {
		keyTable(key, compact)
	}
}
