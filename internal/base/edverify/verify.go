package edverify

import (
	"bytes"
	"crypto/sha512"
	"sync/atomic"

	"filippo.io/edwards25519"
	"filippo.io/edwards25519/field"
	"github.com/tagma-db/tagma/internal/base/auth"
)

// Verifier verifies signatures by known keys with tables of their multiples: the standard
// library's predicate, three times as fast. It is safe for concurrent use.
//
// Like crypto/ed25519 it takes exactly the signatures R ‖ S with S < L for
// which the encoding of [S]B − [k]A is R, byte for byte, with
// k = SHA-512(R ‖ A ‖ message) mod L [RFC 8032 section 5.1.7, without
// cofactor]: same field arithmetic, another order of additions.
// TestTables holds it against the standard library.
type Verifier struct {
	base   *table
	fixed  atomic.Pointer[map[auth.PublicKey]*table] // of −A, see SetKeys; replaced as a whole
	active activeKeys
}

// maxTables bounds the keys with wide tables: half a megabyte and two milliseconds of
// work each.
const maxTables = 32

// layout trades the size of a table for speed. A scalar below 2^253 has rows · passes digits of
// so many bits and a sign. The digits of a row share its entries, with doublings between the passes.
type layout struct{ bits, rows, passes int }

var (
	wide    = layout{bits: 8, rows: 32, passes: 1} // 480 KiB; 32 additions
	compact = layout{bits: 5, rows: 17, passes: 3} // TableBytes; 51 additions and 10 doublings
)

const (
	maxRows   = 32
	maxDigits = 51
)

// width is the number of entries in a row.
func (l layout) width() int { return 1 << (l.bits - 1) }

// table holds j · 2^(bits · passes · i) · P at i · width + j − 1.
type table struct {
	layout
	entries []entry
}

// entry is a point (x, y), as its addition takes it: y + x, y − x and 2dxy.
type entry struct{ sum, difference, product field.Element }

// twiceD is 2d, with the curve's d = −121665 ⁄ 121666 [RFC 8032 section 5.1].
var twiceD = func() *field.Element {
	d := new(field.Element).Mult32(new(field.Element).One(), 121666)
	d.Mult32(d.Invert(d), 2*121665)
	return d.Negate(d)
}()

// keyTable returns the table of −A, or nil if the key is no point.
func keyTable(key auth.PublicKey, l layout) *table {
	a, err := new(edwards25519.Point).SetBytes(key[:])
	if err != nil {
		return nil
	}
	return newTable(a.Negate(a), l)
}

func newTable(p *edwards25519.Point, l layout) *table {
	points := make([]edwards25519.Point, 0, l.rows*l.width())
	step := new(edwards25519.Point).Set(p)
	for range l.rows {
		multiple := new(edwards25519.Point).Set(step)
		for range l.width() {
			points = append(points, *multiple)
			multiple.Add(multiple, step)
		}
		step.Double(&points[len(points)-1])
		for range l.bits * (l.passes - 1) {
			step.Double(step)
		}
	}
	// One inversion for all Z: each is found from the product of those before it.
	before := make([]field.Element, len(points))
	product := new(field.Element).One()
	for i := range points {
		before[i] = *product
		_, _, z, _ := points[i].ExtendedCoordinates()
		product.Multiply(product, z)
	}
	t, inverse := &table{l, make([]entry, len(points))}, product.Invert(product)
	for i := len(points) - 1; i >= 0; i-- {
		x, y, z, _ := points[i].ExtendedCoordinates()
		own := new(field.Element).Multiply(inverse, &before[i])
		inverse.Multiply(inverse, z)
		x.Multiply(x, own)
		y.Multiply(y, own)
		e := &t.entries[i]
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

// double doubles the point [RFC 8032 section 5.1.4].
func (s *sum) double() {
	var a, b, c, e, f, g, h field.Element
	a.Square(&s.x)
	b.Square(&s.y)
	c.Square(&s.z)
	c.Add(&c, &c)
	h.Add(&a, &b)
	e.Add(&s.x, &s.y)
	e.Subtract(&h, e.Square(&e))
	g.Subtract(&a, &b)
	f.Add(&c, &g)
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

// digitsOf cuts k, little-endian and below 2^253, into multiples of 2^(bits · i).
func (l layout) digitsOf(k []byte) (out [maxDigits]int) {
	var bits [34]byte // so that every digit lies within two bytes
	copy(bits[:], k)
	carry := 0
	for i := range l.rows * l.passes {
		at := i * l.bits
		two := int(bits[at/8]) | int(bits[at/8+1])<<8
		out[i] = two>>(at%8)&(1<<l.bits-1) + carry
		if carry = 0; out[i] > l.width() {
			out[i] -= 1 << l.bits
			carry = 1
		}
	}
	return out
}

// times returns k · P.
func (t *table) times(k []byte) (s sum) {
	s.y.One()
	s.z.One()
	digits := t.digitsOf(k)
	for pass := t.passes - 1; pass > 0; pass-- {
		t.addPass(&s, &digits, pass)
		for range t.bits {
			s.double()
		}
	}
	t.addPass(&s, &digits, 0)
	return s
}

// addPass adds one entry of each row to s. The entries are read before the first is needed: most are not in
// the cache, and it takes less to wait for all of them at once.
func (t *table) addPass(s *sum, digits *[maxDigits]int, pass int) {
	var picked [maxRows]entry
	for i := range t.rows {
		if d := digits[i*t.passes+pass]; d != 0 {
			picked[i] = t.entries[i*t.width()+max(d, -d)-1]
		}
	}
	for i := range t.rows {
		if d := digits[i*t.passes+pass]; d != 0 {
			s.add(&picked[i], d < 0)
		}
	}
}

// New returns a Verifier without tables of keys. It spends up to memory bytes on those of the keys that
// sign often and for which known is true. Any goroutine that verifies may call known.
func New(memory int64, known func(auth.PublicKey) bool) *Verifier {
	t := &Verifier{base: newTable(edwards25519.NewGeneratorPoint(), wide)}
	t.active.init(int(memory/TableBytes), known)
	t.fixed.Store(&map[auth.PublicKey]*table{})
	return t
}

// SetKeys makes wide tables for the first maxTables of keys, and forgets those of others.
// Keys that are no points are left to the standard library.
func (t *Verifier) SetKeys(keys []auth.PublicKey) {
	old, fixed := *t.fixed.Load(), map[auth.PublicKey]*table{}
	for _, key := range keys[:min(len(keys), maxTables)] {
		if have := old[key]; have != nil {
			fixed[key] = have
		} else if fixed[key] == nil {
			fixed[key] = keyTable(key, wide)
		}
	}
	t.fixed.Store(&fixed)
}

// Tables returns how many keys have a table because they sign often.
func (t *Verifier) Tables() int { return t.active.tables() }

// Verify implements auth.Verifier.
func (t *Verifier) Verify(key auth.PublicKey, statement, signature []byte) bool {
	if a := (*t.fixed.Load())[key]; a != nil {
		return t.verifyWith(a, key, statement, signature)
	}
	valid := t.verifyWith(t.active.table(key), key, statement, signature)
	if valid {
		t.active.signed(key)
	}
	return valid
}

// verifyWith is Verify with the table of −A, which may be nil.
func (t *Verifier) verifyWith(a *table, key auth.PublicKey, statement, signature []byte) bool {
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
	p, digits := a.times(k.Bytes()), wide.digitsOf(s.Bytes())
	t.base.addPass(&p, &digits, 0) // its only one
	return bytes.Equal(p.encode(), signature[:32])
}
