package codec

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// Value is a type that lists its fields.
type Value interface{ Code(*Coder) }

// Coder writes or reads the fields that it is shown. Writing never changes them.
type Coder struct {
	reading bool
	w       wire.Writer
	r       wire.Reader

	portable bool // it reads for DecodePortable
}

// Encode returns the encoding of v.
func Encode(v Value) []byte { return Append(nil, v) }

// Append appends the encoding of v. Room that is made in advance spares a long value many copies.
func Append(to []byte, v Value) []byte {
	c := Coder{w: wire.Writer{B: to}}
	v.Code(&c)
	return c.w.B
}

// Decode fills v, which must be zero. The error is wire.ErrMalformed.
func Decode(raw []byte, v Value) error {
	c := Coder{reading: true, r: wire.NewReader(raw)}
	v.Code(&c)
	return c.r.Done()
}

// MustDecode is Decode for bytes that this program wrote or a quorum certified.
func MustDecode(raw []byte, v Value) {
	if err := Decode(raw, v); err != nil {
		panic(fmt.Sprintf("codec: a trusted %T does not decode", v))
	}
}

// Reading reports whether the Coder decodes.
func (c *Coder) Reading() bool { return c.reading }

// Require fails the decoding unless ok.
func (c *Coder) Require(ok bool) {
	if c.reading && !ok {
		c.r.Fail()
	}
}

// Numbers codes integers as eight bytes each.
func Numbers[T ~int | ~int64 | ~uint64](c *Coder, fields ...*T) {
	for _, v := range fields {
		if c.reading {
			*v = T(c.r.U64())
		} else {
			c.w.U64(uint64(*v))
		}
	}
}

// Number codes one integer, as an element of a List.
func Number[T ~int | ~int64 | ~uint64](v *T, c *Coder) { Numbers(c, v) }

// Varint codes an integer in 1 to 10 bytes, of which each has seven bits. Only the shortest form is valid.
func Varint[T ~int | ~int64 | ~uint64](c *Coder, v *T) {
	if !c.reading {
		c.w.B = binary.AppendUvarint(c.w.B, uint64(*v))
		return
	}
	raw := append(make([]byte, 0, binary.MaxVarintLen64), c.r.U8())
	for raw[len(raw)-1] >= 0x80 && len(raw) < binary.MaxVarintLen64 {
		raw = append(raw, c.r.U8())
	}
	n, size := binary.Uvarint(raw)
	c.Require(size > 0)
	c.Require(size == 1 || raw[len(raw)-1] != 0)
	*v = T(n)
}

// Enum codes a byte that is below end.
func Enum[T ~uint8](c *Coder, v *T, end T) {
	if !c.reading {
		c.w.U8(uint8(*v))
	} else if *v = T(c.r.U8()); *v >= end {
		*v = 0
		c.r.Fail()
	}
}

// Bools codes one byte each.
func (c *Coder) Bools(fields ...*bool) {
	for _, v := range fields {
		if c.reading {
			*v = c.r.Bool()
		} else {
			c.w.Bool(*v)
		}
	}
}

// Hash codes a digest or a public key.
func Hash[T ~[32]byte](v *T, c *Coder) {
	if c.reading {
		*v = T(c.r.Digest())
	} else {
		c.w.Raw((*v)[:])
	}
}

// Bytes codes at most limit bytes. Empty decodes as nil.
func (c *Coder) Bytes(v *[]byte, limit int) {
	if c.reading {
		*v = append([]byte(nil), c.r.Bytes(limit)...)
	} else {
		c.w.Bytes(*v)
	}
}

// String codes at most limit arbitrary bytes.
func (c *Coder) String(v *string, limit int) {
	if c.reading {
		*v = string(c.r.Bytes(limit))
	} else {
		c.w.Bytes([]byte(*v))
	}
}

// Optional reports whether the fields that end a value are to be coded: when writing, if
// they are present, and when reading, if bytes are left. Nothing may follow that value.
func (c *Coder) Optional(present bool) bool {
	if c.reading {
		return c.r.Left() > 0
	}
	return present
}

// Spare is the room for fields that later versions add to a row or a message. This build
// writes it empty, and keeps what it reads.
type Spare string

const maxSpare = 4 << 10

// Code implements Value.
func (s *Spare) Code(c *Coder) { c.String((*string)(s), maxSpare) }

// List codes at most limit elements. Memory grows with the bytes read, not with the count claimed.
func List[S ~[]T, T any](c *Coder, list *S, limit int, code func(*T, *Coder)) {
	if !c.reading {
		c.w.U32(uint32(len(*list)))
		for i := range *list {
			code(&(*list)[i], c)
		}
		return
	}
	count := c.r.U32()
	for c.Require(uint64(count) <= uint64(limit)); count > 0 && c.r.Err() == nil; count-- {
		if n := len(*list); n == cap(*list) { // append would copy a long list five times over
			*list = slices.Grow(*list, min(n, int(count)))
		}
		*list = append(*list, *new(T))
		code(&(*list)[len(*list)-1], c)
	}
}

// Tagged is one of several types that a number tells apart.
type Tagged interface {
	Value
	Tag() uint8
}

// Variants are the types of a union, each as a function that returns a new zero value.
type Variants[T Tagged] struct {
	all   []func() T
	byTag [256]func() T
}

// NewVariants returns the union of some types, whose tags must differ.
func NewVariants[T Tagged](all ...func() T) *Variants[T] {
	u := &Variants[T]{all: all}
	for _, zero := range all {
		tag := zero().Tag()
		if u.byTag[tag] != nil {
			panic("codec: two variants have the tag " + strconv.Itoa(int(tag)))
		}
		u.byTag[tag] = zero
	}
	return u
}

// Zeros returns a new zero value of each type.
func (u *Variants[T]) Zeros() []T {
	zeros := make([]T, len(u.all))
	for i, zero := range u.all {
		zeros[i] = zero()
	}
	return zeros
}

// Union codes one of the variants, by its tag.
func Union[T Tagged](c *Coder, v *T, variants *Variants[T]) {
	if !c.reading {
		c.w.U8((*v).Tag())
		(*v).Code(c)
		return
	}
	zero := variants.byTag[c.r.U8()]
	if zero == nil {
		c.r.Fail()
		return
	}
	*v = zero()
	(*v).Code(c)
}
