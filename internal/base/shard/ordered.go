package shard

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"math/bits"
)

// Hashing scatters neighbouring keys, so a page of a range has to ask every shard. If an application does not mind
// which order its keys have, it can put a hash into them, and an Ordered table places them by that:
//
//  1. A route's tag is its prefix up to and including the first TagEnd. A route without one is hashed as in any table.
//  2. The 16 lower-case hexadecimal digits after the tag are the route's number. If other bytes follow the tag,
//     its number is the greatest whose digits sort before them, or else 0. So no key is out of order, whoever writes it.
//  3. The roots divide the numbers into equal intervals, and a split halves an interval.
//
// The keys with one tag thus form a contiguous range in each shard, and those ranges are in the order of the places.
// For example, with four roots "i:4000000000000000ann/" is among the first keys of root 1, and "i:7z" is among its last.

// TagEnd ends the tag of a route.
const TagEnd = ":"

const numberDigits = 16

// canBeOrdered excludes separators that could end a route within its number.
func (t *Table) canBeOrdered() bool { return t.Separator == "" || t.Separator == "/" }

// tagOf returns a route's tag. Only those of an Ordered table have one.
func (t *Table) tagOf(route []byte) (tag []byte, ok bool) {
	if !t.Ordered {
		return nil, false
	}
	at := bytes.Index(route, []byte(TagEnd))
	return route[:at+1], at >= 0
}

// AppendNumber appends the digits of a number to a tag.
func AppendNumber(tag []byte, number uint64) []byte {
	var raw [8]byte
	binary.BigEndian.PutUint64(raw[:], number)
	return hex.AppendEncode(tag, raw[:])
}

// numberOf returns the number of a route from what follows its tag.
func numberOf(text []byte) (number uint64) {
	for i := range numberDigits {
		lower, isDigit := uint64(0), false
		if i < len(text) {
			lower, isDigit = digitsBelow(text[i])
		}
		if !isDigit && number == 0 && lower == 0 {
			return 0
		}
		number = number<<4 + lower
		if !isDigit {
			return number<<(4*(numberDigits-1-i)) - 1 // beyond the last number, it wraps to that one
		}
	}
	return number
}

// digitsBelow counts the digits that sort before a byte, which for a digit is its value.
func digitsBelow(c byte) (count uint64, isDigit bool) {
	switch {
	case c < '0':
		return 0, false
	case c <= '9':
		return uint64(c - '0'), true
	case c < 'a':
		return 10, false
	case c <= 'f':
		return uint64(c-'a') + 10, true
	}
	return 16, false
}

// PointAt returns the point of a number.
func (t *Table) PointAt(number uint64) Point {
	root, rest := bits.Mul64(number, uint64(t.Roots))
	return Point{int(root), rest}
}

// Bounds returns the first and the last number in a place. They mean nothing for a place so deep that it has no number.
func (t *Table) Bounds(p Place) (first, last uint64) {
	first, remainder := bits.Div64(uint64(p.Root), p.Prefix, uint64(t.Roots))
	if remainder > 0 {
		first++
	}
	last, _ = bits.Div64(uint64(p.Root), p.Prefix|^uint64(0)>>p.Depth, uint64(t.Roots))
	return first, last
}

// Span is the routes that have a tag and a number from First to Last.
type Span struct {
	Tag         []byte
	First, Last uint64
}

// Start returns the least key with the span's tag and a number above 0.
func (s Span) Start(number uint64) []byte { return AppendNumber(bytes.Clone(s.Tag), number) }

// SpanOf returns a span that includes an interval, written as in package kv. It reports false unless
// the interval is a range that is not empty, and all its keys have one tag. The span aliases key.
func (t *Table) SpanOf(key, end []byte) (Span, bool) {
	route, _ := t.Route(key)
	tag, ok := t.tagOf(route)
	if !ok || bytes.Compare(end, key) <= 0 { // also without an end, and with the end "\x00"
		return Span{}, false
	}
	s := Span{Tag: tag, First: numberOf(route[len(tag):]), Last: ^uint64(0)}
	rest, ok := bytes.CutPrefix(end, tag)
	if !ok {
		past := bytes.Clone(tag)
		past[len(past)-1]++
		return s, bytes.Equal(end, past)
	}
	s.Last = numberOf(rest)
	if s.Last > 0 && bytes.Equal(end, s.Start(s.Last)) {
		s.Last--
	}
	return s, true
}
