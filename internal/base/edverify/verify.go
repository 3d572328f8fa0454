package edverify

import (
	"bytes"
	"crypto/sha512"

	"filippo.io/edwards25519"
	"filippo.io/edwards25519/field"
	"github.com/tagma-db/tagma/auth"
)

// Verifier verifies signatures by keys that are known beforehand with tables of
// their multiples: the standard library's predicate, three times as fast.
//
// Like crypto/ed25519 it takes exactly the signatures R ‖ S with S < L for
// which the encoding of [S]B − [k]A is R, byte for byte, with
// k = SHA-512(R ‖ A ‖ message) mod L [RFC 8032 section 5.1.7, without
// cofactor]: same field arithmetic, another order of additions.
// TestTables holds it against the standard library.
type Verifier struct {
	base *table
	keys map[auth.PublicKey]*table // of −A
}

// maxTables bounds the keys with tables: half a megabyte and two milliseconds of
// work each.
const maxTables = 32

const (
	digitBits = 8
	digits    = 32 // of digitBits bits and a sign, for scalars below 2^253
)

// table holds j · 256^i · P at [i][j−1].
type table [digits][1 << (digitBits - 1)]entry

// entry is a point (x, y), as its addition takes it: y + x, y − x and 2dxy.
type entry struct{ sum, difference, product field.Element }

// twiceD is 2d, with the curve's d = −121665 ⁄ 121666 [RFC 8032 section 5.1].
var twiceD = func() *field.Element {
	d := new(field.Element).Mult32(new(field.Element).One(), 121666)
	d.Mult32(d.Invert(d), 2*121665)
	return d.Negate(d)
}()

func newTable(p *edwards25519.Point) *table {
	points := make([]edwards25519.Point, 0, digits<<(digitBits-1))
	step := new(edwards25519.Point).Set(p)
	for range digits {
		multiple := new(edwards25519.Point).Set(step)
		for range 1 << (digitBits - 1) {
			points = append(points, *multiple)
			multiple.Add(multiple, step)
		}
		step.Double(&points[len(points)-1])
	}
	// One inversion for all Z: each is found from the product of those before it.
	before := make([]field.Element, len(points))
	product := new(field.Element).One()
	for i := range points {
		before[i] = *product
		_, _, z, _ := points[i].ExtendedCoordinates()
		product.Multiply(product, z)
	}
	t, inverse := new(table), product.Invert(product)
	for i := len(points) - 1; i >= 0; i-- {
		x, y, z, _ := points[i].ExtendedCoordinates()
		own := new(field.Element).Multiply(inverse, &before[i])
		inverse.Multiply(inverse, z)
		x.Multiply(x, own)
		y.Multiply(y, own)
		e := &t[i>>(digitBits-1)][i&(1<<(digitBits-1)-1)]
		e.sum.Add(y, x)
		e.difference.Subtract(y, x)
		e.product.Multiply(x, y)
		e.product.Multiply(&e.product, twiceD)
	}
	return t
}

// sum is a point (X⁄Z, Y⁄Z) with T = XY⁄Z.
type sum struct{ x, y, z, t field.Element }

// add adds a point, or takes it away [Hisil et al., Twisted Edwards Curves Revisited,
// section 3.1, with Z = 1 for one of the two].
func (s *sum) add(p *entry, minus bool) {
	var a, b, c, d, e, f, g, h field.Element
	a.Subtract(&s.y, &s.x)
	b.Add(&s.y, &s.x)
	c.Multiply(&s.t, &p.product)
	d.Add(&s.z, &s.z)
	if minus {
		a.Multiply(&a, &p.sum)
		b.Multiply(&b, &p.difference)
		f.Add(&d, &c)
		g.Subtract(&d, &c)
	} else {
		a.Multiply(&a, &p.difference)
		b.Multiply(&b, &p.sum)
		f.Subtract(&d, &c)
		g.Add(&d, &c)
	}
	e.Subtract(&b, &a)
	h.Add(&b, &a)
	s.x.Multiply(&e, &f)
	s.y.Multiply(&g, &h)
	s.z.Multiply(&f, &g)
	s.t.Multiply(&e, &h)
}

// encode is the point as RFC 8032 writes it.
func (s *sum) encode() []byte {
	inverse := new(field.Element).Invert(&s.z)
	x := new(field.Element).Multiply(&s.x, inverse)
	out := inverse.Multiply(&s.y, inverse).Bytes()
	out[31] |= byte(x.IsNegative() << 7)
	return out
}

// digitsOf cuts k, little-endian and below 2^253, into multiples of 2^(digitBits · i).
func digitsOf(k []byte) (out [digits]int) {
	var bits [34]byte // so that every digit lies within two bytes
	copy(bits[:], k)
	carry := 0
	for i := range out {
		at := i * digitBits
		two := int(bits[at/8]) | int(bits[at/8+1])<<8
		out[i] = two>>(at%8)&(1<<digitBits-1) + carry
		if carry = 0; out[i] > 1<<(digitBits-1) {
			out[i] -= 1 << digitBits
			carry = 1
		}
	}
	return out
}

// add adds k · P to s. The entries are read before the first is needed: most are not in
// the cache, and it takes less to wait for all of them at once.
func (t *table) add(s *sum, k []byte) {
	var picked [digits]entry
	all := digitsOf(k)
	for i, d := range all {
		if d != 0 {
			picked[i] = t[i][max(d, -d)-1]
		}
	}
	for i, d := range all {
		if d != 0 {
			s.add(&picked[i], d < 0)
		}
	}
}

// New returns a Verifier that knows no keys yet.
func New() *Verifier { return &Verifier{base: newTable(edwards25519.NewGeneratorPoint())} }

// SetKeys makes tables for the first maxTables of keys, and forgets others. Keys
// without one, and those that are no points, are left to the standard library.
// It must not run concurrently with Verify.
func (t *Verifier) SetKeys(keys []auth.PublicKey) {
	old := t.keys
	t.keys = map[auth.PublicKey]*table{}
	for _, key := range keys[:min(len(keys), maxTables)] {
		if have := old[key]; have != nil {
			t.keys[key] = have
		} else if a, err := new(edwards25519.Point).SetBytes(key[:]); err == nil {
			t.keys[key] = newTable(a.Negate(a))
		}
	}
}

// Verify implements auth.Verifier.
func (t *Verifier) Verify(key auth.PublicKey, statement, signature []byte) bool {
	a := t.keys[key]
	if a == nil {
		return auth.Ed25519{}.Verify(key, statement, signature)
	}
	if len(signature) != auth.SignatureSize {
		return false
	}
	s, err := new(edwards25519.Scalar).SetCanonicalBytes(signature[32:])
	if err != nil {
		return false
	}
	h := sha512.New()
	h.Write(signature[:32])
	h.Write(key[:])
	h.Write(statement)
	k, err := new(edwards25519.Scalar).SetUniformBytes(h.Sum(nil))
	if err != nil {
		return false
	}
	p := new(sum) // the point at zero
	p.y.One()
	p.z.One()
	t.base.add(p, s.Bytes())
	a.add(p, k.Bytes())
	return bytes.Equal(p.encode(), signature[:32])
}
