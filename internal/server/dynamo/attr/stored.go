package attr

import (
	"bytes"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"strconv"

	"github.com/fxamacker/cbor/v2"
)

// The stored format of an item. Other values are CBOR's own.
const (
	itemFormat = 1
	tagSet     = 258 // of an array of its members, ascending
	// tagDecimal has an exponent of 10 and an integer without trailing zeros [RFC 8949 §3.4.4]. If the exponent is 0, that integer stands alone.
	tagDecimal = 4
)

var (
	encoding = must(cbor.CoreDetEncOptions().UserBufferEncMode())
	decoding = must(cbor.DecOptions{
		DefaultMapType: reflect.TypeFor[map[string]any](), MaxNestedLevels: MaxDepth + 4, MaxArrayElements: MaxItemSize, MaxMapPairs: MaxItemSize,
	}.DecMode())

	errNotAnItem = errors.New("it has a value that no item can have")
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// Encode returns the stored form of an item.
func Encode(item Map) []byte {
	b := bytes.NewBuffer([]byte{itemFormat})
	if err := encoding.MarshalToBuffer(toCBOR(item), b); err != nil {
		panic(err) // toCBOR makes only what the library can encode
	}
	return b.Bytes()
}

// toCBOR returns the library's form of a value.
func toCBOR(v Value) any {
	switch v := v.(type) {
	case String, Bool:
		return v
	case Binary:
		return cbor.ByteString(v)
	case Number:
		_, _, scale := v.parts()
		if scale == 0 {
			return v.inUnits(0)
		}
		return cbor.Tag{Number: tagDecimal, Content: []any{scale, v.inUnits(scale)}}
	case Set:
		members := make([]any, len(v.Members))
		for i, m := range v.Members {
			members[i] = toCBOR(v.member(m))
		}
		return cbor.Tag{Number: tagSet, Content: members}
	case List:
		list := make([]any, len(v))
		for i, element := range v {
			list[i] = toCBOR(element)
		}
		return list
	case Map:
		m := make(map[string]any, len(v))
		for name, element := range v {
			m[name] = toCBOR(element)
		}
		return m
	}
	return nil // of Null
}

// Decode reads a stored item. The result does not alias raw.
func Decode(raw []byte) (Map, error) {
	if len(raw) == 0 || raw[0] != itemFormat {
		return nil, fmt.Errorf("it does not have format %d", itemFormat)
	}
	var decoded any
	if err := decoding.Unmarshal(raw[1:], &decoded); err != nil {
		return nil, err
	}
	if item, ok := fromCBOR(decoded).(Map); ok {
		return item, nil
	}
	return nil, errNotAnItem
}

// fromCBOR is the inverse of toCBOR. It returns nil for what that does not make.
func fromCBOR(decoded any) Value {
	switch v := decoded.(type) {
	case nil:
		return Null{}
	case string:
		return String(v)
	case bool:
		return Bool(v)
	case []byte:
		return Binary(v)
	case uint64, int64, big.Int:
		return fromDecimal(v, uint64(0))
	case cbor.Tag:
		return fromTag(v)
	case []any:
		list := make(List, len(v))
		for i, element := range v {
			if list[i] = fromCBOR(element); list[i] == nil {
				return nil
			}
		}
		return list
	case map[string]any:
		m := make(Map, len(v))
		for name, element := range v {
			value := fromCBOR(element)
			if value == nil {
				return nil
			}
			m[name] = value
		}
		return m
	}
	return nil
}

// fromDecimal returns mantissa × 10^exponent, or nil if that is no Number.
func fromDecimal(mantissa, exponent any) Value {
	if n, err := ParseNumber(integerText(mantissa) + "e" + integerText(exponent)); err == nil {
		return n
	}
	return nil
}

// integerText returns "" for anything but an integer that may be part of a Number.
func integerText(decoded any) string {
	switch i := decoded.(type) {
	case uint64:
		return strconv.FormatUint(i, 10)
	case int64:
		return strconv.FormatInt(i, 10)
	case big.Int:
		if i.BitLen() <= 4*maxDigits {
			return i.String()
		}
	}
	return ""
}

func fromTag(tag cbor.Tag) Value {
	if pair, ok := tag.Content.([]any); ok && tag.Number == tagDecimal && len(pair) == 2 {
		return fromDecimal(pair[1], pair[0])
	}
	members, _ := fromCBOR(tag.Content).(List)
	if tag.Number != tagSet || len(members) == 0 {
		return nil
	}
	set := Set{Of: members[0].Type(), Members: make([]string, len(members))}
	for i, m := range members {
		scalar, ok := Scalar(m)
		if !ok || m.Type() != set.Of || (i > 0 && scalar <= set.Members[i-1]) {
			return nil
		}
		set.Members[i] = scalar
	}
	return set
}
