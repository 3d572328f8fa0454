package attr

import (
	"math"
	"math/big"
	"strconv"
)

// The rest of CBOR that Encode writes [RFC 8949 §3.1, §3.3, §3.4.3].
const (
	majorUnsigned = 0
	majorNegative = 1
	majorArray    = 4
	majorTag      = 6
	majorSimple   = 7
	noMajor       = 8 // of a head that is invalid

	simpleFalse = 20
	simpleTrue  = 21
	simpleNull  = 22

	tagBignum         = 2
	tagNegativeBignum = 3
	maxBignumBytes    = 16 // which hold maxDigits
)

// token is a stored value without its elements. Those are the next tokens, and in a map each follows that of its name.
type token struct {
	of      Type   // empty if the bytes are no value
	content []byte // of a string or a binary; it aliases the stored bytes, and need not be UTF-8
	number  Number
	truth   bool
	length  int // the elements of a list, map or set; at most MaxItemSize
}

// tokens reads stored values in place. It takes any bytes, but knows only the forms that Encode writes.
type tokens struct{ rest []byte }

// head is cutHead, but returns noMajor for a head that is cut short, an indefinite length or a float.
func (r *tokens) head() (major byte, argument uint64) {
	const oneByte, eightBytes = 24, 27
	if len(r.rest) == 0 {
		return noMajor, 0
	}
	if info := r.rest[0] & 0x1f; info >= oneByte {
		if info > eightBytes || r.rest[0]>>5 == majorSimple || len(r.rest) <= 1<<(info-oneByte) {
			return noMajor, 0
		}
	}
	major, argument, r.rest = cutHead(r.rest)
	return major, argument
}

// cut reads the content of a string or a binary.
func (r *tokens) cut(length uint64) (content []byte, ok bool) {
	if length > uint64(len(r.rest)) {
		return nil, false
	}
	content, r.rest = r.rest[:length], r.rest[length:]
	return content, true
}

func (r *tokens) next() token {
	switch major, argument := r.head(); {
	case major == majorText:
		if content, ok := r.cut(argument); ok {
			return token{of: TypeString, content: content}
		}
	case major == majorBytes:
		if content, ok := r.cut(argument); ok {
			return token{of: TypeBinary, content: content}
		}
	case major == majorArray && argument <= MaxItemSize:
		return token{of: TypeList, length: int(argument)}
	case major == majorMap && argument <= MaxItemSize:
		return token{of: TypeMap, length: int(argument)}
	case major == majorSimple && (argument == simpleFalse || argument == simpleTrue):
		return token{of: TypeBool, truth: argument == simpleTrue}
	case major == majorSimple && argument == simpleNull:
		return token{of: TypeNull}
	case major == majorTag && argument == tagSet:
		return r.set()
	case major == majorTag && argument == tagDecimal:
		return r.decimal()
	default:
		return r.number(major, argument, 0)
	}
	return token{}
}

// set reads the array after tagSet. The first member decides the type.
func (r *tokens) set() token {
	major, length := r.head()
	if major != majorArray || length == 0 || length > MaxItemSize || len(r.rest) == 0 {
		return token{}
	}
	switch r.rest[0] >> 5 {
	case majorText:
		return token{of: TypeStringSet, length: int(length)}
	case majorBytes:
		return token{of: TypeBinarySet, length: int(length)}
	}
	return token{of: TypeNumberSet, length: int(length)}
}

// decimal reads the exponent and the mantissa after tagDecimal.
func (r *tokens) decimal() token {
	if major, length := r.head(); major != majorArray || length != 2 {
		return token{}
	}
	sign, exponent := r.head()
	if (sign != majorUnsigned && sign != majorNegative) || exponent > math.MaxUint8 {
		return token{}
	}
	scale := int64(exponent)
	if sign == majorNegative {
		scale = -1 - scale
	}
	major, argument := r.head()
	return r.number(major, argument, scale)
}

// number returns the integer that begins with a head, times 10^scale. CBOR stores a negative integer n as -1 - n.
func (r *tokens) number(major byte, argument uint64, scale int64) token {
	var buffer [maxDigits + 1]byte
	var digits []byte
	minus := major == majorNegative || (major == majorTag && argument == tagNegativeBignum)
	switch {
	case major == majorUnsigned:
		digits = strconv.AppendUint(buffer[:0], argument, 10)
	case major == majorNegative && argument < math.MaxUint64:
		digits = strconv.AppendUint(buffer[:0], argument+1, 10)
	case major == majorNegative:
		digits = []byte("18446744073709551616")
	case major == majorTag && (argument == tagBignum || argument == tagNegativeBignum):
		digits = r.bignum(minus)
	}
	if digits == nil {
		return token{}
	}
	n, err := newNumber(minus, string(digits), scale)
	if err != nil {
		return token{}
	}
	return token{of: TypeNumber, number: n}
}

// bignum returns the digits of the integer after tagBignum or tagNegativeBignum, or nil.
func (r *tokens) bignum(minus bool) []byte {
	major, length := r.head()
	content, ok := r.cut(length)
	if !ok || major != majorBytes || length > maxBignumBytes {
		return nil
	}
	magnitude := new(big.Int).SetBytes(content)
	if minus {
		magnitude.Add(magnitude, big.NewInt(1))
	}
	return magnitude.Append(nil, 10)
}

// skip passes a valid value with all its elements.
func (r *tokens) skip() {
	for left := 1; left > 0; left-- {
		switch major, argument := r.head(); major {
		case majorText, majorBytes:
			r.rest = r.rest[argument:]
		case majorArray:
			left += int(argument)
		case majorMap:
			left += 2 * int(argument)
		case majorTag:
			left++
		}
	}
}
