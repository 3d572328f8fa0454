package attr

import (
	"errors"
	"math/big"
	"strconv"
	"strings"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
)

// A number other than 0 is ±d.ddd × 10^exponent.
const (
	maxDigits   = 38
	minExponent = -130
	maxExponent = 125
)

// The first byte of a number's key.
const (
	negative = 1
	zero     = 2
	positive = 3
)

// Number is an exact decimal. Equal numbers are ==. The zero Number is not valid.
type Number struct {
	// key is its sign class and, unless it is 0, its exponent less minExponent, its digits without trailing
	// zeros, and a zero byte. A negative number has all but the class inverted, so that the order is reversed.
	key string
}

// Type implements Value.
func (Number) Type() Type { return TypeNumber }

// ParseNumber reads a decimal with an optional exponent. It refuses one that a Number cannot hold exactly.
func ParseNumber(text string) (Number, error) {
	mantissa, scale := text, int64(0)
	var err error
	if at := strings.IndexAny(text, "eE"); at >= 0 {
		mantissa = text[:at]
		scale, err = strconv.ParseInt(text[at+1:], 10, 32)
		if errors.Is(err, strconv.ErrRange) && onlyDigits(text[at+2:]) { // ParseInt stops reading at an overflow
			err = nil // it is then the nearest int32, which is out of range as well
		}
	}
	mantissa, minus := strings.CutPrefix(mantissa, "-")
	if !minus {
		mantissa = strings.TrimPrefix(mantissa, "+")
	}
	whole, fraction, _ := strings.Cut(mantissa, ".")
	digits := whole + fraction
	if err != nil || digits == "" || !onlyDigits(digits) {
		return Number{}, apierr.Invalid("The parameter cannot be converted to a numeric value: %s", text)
	}
	return newNumber(minus, digits, scale-int64(len(fraction)))
}

func onlyDigits(s string) bool { return strings.TrimLeft(s, "0123456789") == "" }

// newNumber returns ±digits × 10^scale.
func newNumber(minus bool, digits string, scale int64) (Number, error) {
	digits = strings.TrimLeft(digits, "0")
	exponent := scale + int64(len(digits)) - 1
	digits = strings.TrimRight(digits, "0")
	switch {
	case digits == "":
		return Number{string(rune(zero))}, nil
	case exponent > maxExponent:
		return Number{}, apierr.Invalid("Number overflow. Attempting to store a number with magnitude larger than supported range")
	case exponent < minExponent:
		return Number{}, apierr.Invalid("Number underflow. Attempting to store a number with magnitude smaller than supported range")
	case len(digits) > maxDigits:
		return Number{}, apierr.Invalid("Attempting to store more than %d significant digits in a Number", maxDigits)
	}
	key := append(make([]byte, 0, maxDigits+3), positive, byte(exponent-minExponent))
	key = append(append(key, digits...), 0)
	if minus {
		key[0] = negative
		invert(key[1:])
	}
	return Number{string(key)}, nil
}

func invert(b []byte) {
	for i := range b {
		b[i] = ^b[i]
	}
}

// Int returns the Number of an integer.
func Int(n int64) Number {
	number, _ := ParseNumber(strconv.FormatInt(n, 10)) // it has at most 19 digits
	return number
}

// parts returns n as sign, digits × 10^scale.
func (n Number) parts() (sign, digits string, scale int) {
	rest := n.key[1:]
	switch n.key[0] {
	case zero:
		return "", "0", 0
	case negative:
		b := []byte(rest)
		invert(b)
		sign, rest = "-", string(b)
	}
	digits = rest[1 : len(rest)-1]
	return sign, digits, int(rest[0]) + minExponent - len(digits) + 1
}

// String writes n without an exponent, as DynamoDB does.
func (n Number) String() string {
	sign, digits, scale := n.parts()
	switch point := len(digits) + scale; {
	case scale >= 0:
		return sign + digits + strings.Repeat("0", scale)
	case point > 0:
		return sign + digits[:point] + "." + digits[point:]
	default:
		return sign + "0." + strings.Repeat("0", -point) + digits
	}
}

// size is one byte for every two digits, and one more.
func (n Number) size() int {
	digits := max(len(n.key)-3, 0)
	return (digits+1)/2 + 1
}

// Less reports whether n is below m.
func (n Number) Less(m Number) bool { return n.key < m.key }

// Add returns n + m, or an error if a Number cannot hold that exactly.
func (n Number) Add(m Number) (Number, error) { return n.combine(m, (*big.Int).Add) }

// Sub returns n - m, or an error if a Number cannot hold that exactly.
func (n Number) Sub(m Number) (Number, error) { return n.combine(m, (*big.Int).Sub) }

func (n Number) combine(m Number, op func(z, x, y *big.Int) *big.Int) (Number, error) {
	_, _, nScale := n.parts()
	_, _, mScale := m.parts()
	scale := min(nScale, mScale)
	result := op(new(big.Int), n.inUnits(scale), m.inUnits(scale))
	digits, minus := strings.CutPrefix(result.String(), "-")
	return newNumber(minus, digits, int64(scale))
}

// inUnits returns n as a multiple of 10^unit, which must divide it.
func (n Number) inUnits(unit int) *big.Int {
	sign, digits, scale := n.parts()
	i, _ := new(big.Int).SetString(sign+digits+strings.Repeat("0", scale-unit), 10) // they are digits
	return i
}
