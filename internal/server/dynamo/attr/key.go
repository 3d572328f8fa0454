package attr

import (
	"bytes"
	"unicode/utf8"
)

// FromScalar is the inverse of Scalar. It returns nil if no value of the type has those bytes.
func FromScalar(t Type, scalar []byte) Value {
	switch t {
	case TypeBinary:
		return Binary(scalar)
	case TypeNumber:
		return numberOfKey(string(scalar))
	}
	if !utf8.Valid(scalar) {
		return nil
	}
	return String(scalar)
}

func numberOfKey(key string) Value {
	given := Number{key}
	if key != string(rune(zero)) && len(key) < 4 {
		return nil
	}
	if parsed, err := ParseNumber(given.String()); err != nil || parsed != given {
		return nil
	}
	return given
}

// CutKey is the inverse of AppendKey. It returns nil if b does not begin with a value of the type.
func CutKey(t Type, b []byte) (_ Value, rest []byte) {
	if t == TypeNumber {
		length := numberKeyLength(b)
		return FromScalar(t, b[:length]), b[length:]
	}
	escaped, rest, found := bytes.Cut(b, []byte{0x00, 0x01})
	if !found {
		return nil, nil
	}
	return FromScalar(t, bytes.ReplaceAll(escaped, []byte{0x00, 0xff}, []byte{0x00})), rest
}

// numberKeyLength returns the length of the number's key with which b begins, if it does.
func numberKeyLength(b []byte) int {
	const beforeDigits = 2
	if len(b) <= beforeDigits || b[0] == zero {
		return min(len(b), 1)
	}
	end := byte(0)
	if b[0] == negative {
		end = ^end
	}
	return beforeDigits + bytes.IndexByte(b[beforeDigits:], end) + 1
}
