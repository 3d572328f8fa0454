package attr

import (
	"maps"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
)

// Limits of an item.
const (
	MaxItemSize = 400 << 10 // bytes, as Size counts them
	MaxName     = 64 << 10  // bytes of an attribute's name
	MaxDepth    = 32        // levels of attributes, the item's own included
)

// Type is the name of a value's type in the API.
type Type string

// The types. That of a set is the type of its members and an "S".
const (
	TypeString    Type = "S"
	TypeNumber    Type = "N"
	TypeBinary    Type = "B"
	TypeBool      Type = "BOOL"
	TypeNull      Type = "NULL"
	TypeList      Type = "L"
	TypeMap       Type = "M"
	TypeStringSet Type = "SS"
	TypeNumberSet Type = "NS"
	TypeBinarySet Type = "BS"
)

// Types lists all types.
var Types = []Type{TypeBinary, TypeNull, TypeStringSet, TypeBool, TypeList, TypeBinarySet, TypeNumber, TypeNumberSet, TypeString, TypeMap}

// Value is a String, Number, Binary, Bool, Null, List, Map or Set.
type Value interface{ Type() Type }

type (
	// String is valid UTF-8.
	String string
	// Binary is any bytes.
	Binary string
	// Bool is true or false.
	Bool bool
	// Null is the value that says that there is none.
	Null struct{}
	// List has no nil element.
	List []Value
	// Map has no nil value. An item is a Map.
	Map map[string]Value
)

// Set is a set of strings, numbers or binaries.
type Set struct {
	Of      Type
	Members []string // as Scalar returns them; ascending, distinct, and at least one
}

// Type implements Value.
func (String) Type() Type { return TypeString }

// Type implements Value.
func (Binary) Type() Type { return TypeBinary }

// Type implements Value.
func (Bool) Type() Type { return TypeBool }

// Type implements Value.
func (Null) Type() Type { return TypeNull }

// Type implements Value.
func (List) Type() Type { return TypeList }

// Type implements Value.
func (Map) Type() Type { return TypeMap }

// Type implements Value.
func (s Set) Type() Type { return s.Of + "S" }

// Scalar returns bytes that compare as the values of v's type do. Only strings, numbers and binaries have an order.
func Scalar(v Value) (_ string, ordered bool) {
	switch v := v.(type) {
	case String:
		return string(v), true
	case Number:
		return v.key, true
	case Binary:
		return string(v), true
	}
	return "", false
}

// member returns the value of one of the set's Members.
func (s Set) member(scalar string) Value {
	switch s.Of {
	case TypeNumber:
		return Number{scalar}
	case TypeBinary:
		return Binary(scalar)
	}
	return String(scalar)
}

// Has reports whether v is a member.
func (s Set) Has(v Value) bool {
	scalar, ok := Scalar(v)
	_, found := slices.BinarySearch(s.Members, scalar)
	return ok && found && v.Type() == s.Of
}

// Union returns the members of two sets of one type.
func (s Set) Union(other Set) Set {
	a, b := s.Members, other.Members
	all := make([]string, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		switch order := strings.Compare(a[0], b[0]); {
		case order < 0:
			all, a = append(all, a[0]), a[1:]
		case order > 0:
			all, b = append(all, b[0]), b[1:]
		default:
			b = b[1:]
		}
	}
	return Set{s.Of, append(append(all, a...), b...)}
}

// Without returns the members that another set of the same type lacks, or nil if there are none.
func (s Set) Without(other Set) Value {
	rest := slices.DeleteFunc(slices.Clone(s.Members), func(m string) bool {
		_, found := slices.BinarySearch(other.Members, m)
		return found
	})
	if len(rest) == 0 {
		return nil
	}
	return Set{s.Of, rest}
}

// Equal reports whether two values are the same. Two missing values are.
func Equal(a, b Value) bool {
	switch a := a.(type) {
	case List:
		b, ok := b.(List)
		return ok && slices.EqualFunc(a, b, Equal)
	case Map:
		b, ok := b.(Map)
		return ok && maps.EqualFunc(a, b, Equal)
	case Set:
		b, ok := b.(Set)
		return ok && a.Of == b.Of && slices.Equal(a.Members, b.Members)
	}
	return a == b
}

// Size returns the bytes of an item by DynamoDB's rules.
func (m Map) Size() (size int) {
	for name, v := range m {
		size += len(name) + Size(v)
	}
	return size
}

// containerSize is what a list or map counts, beside one byte for each element.
const containerSize = 3

// Size returns the bytes of a value by DynamoDB's rules.
func Size(v Value) (size int) {
	switch v := v.(type) {
	case String:
		return len(v)
	case Binary:
		return len(v)
	case Number:
		return v.size()
	case Set:
		for _, m := range v.Members {
			if v.Of == TypeNumber {
				size += Number{m}.size()
			} else {
				size += len(m)
			}
		}
		return size
	case List:
		for _, element := range v {
			size += Size(element)
		}
		return containerSize + len(v) + size
	case Map:
		return containerSize + len(v) + v.Size()
	}
	return 1
}

// Depth returns the levels of a value, which is 1 unless it has others within it.
func Depth(v Value) (depth int) {
	switch v := v.(type) {
	case List:
		for _, element := range v {
			depth = max(depth, Depth(element))
		}
	case Map:
		for _, element := range v {
			depth = max(depth, Depth(element))
		}
	}
	return depth + 1
}

// ErrTooDeep refuses a value or item beyond MaxDepth.
var ErrTooDeep = apierr.Invalid("Nesting Levels have exceeded supported limits: Attributes in the item have nested levels beyond supported limit")

// Footprint estimates the memory that a value takes, in bytes.
func Footprint(v Value) (bytes int) {
	const valueBytes, mapBytes = 48, 320 // an interface with what it points to; the smallest map
	switch v := v.(type) {
	case List:
		for _, element := range v {
			bytes += Footprint(element)
		}
	case Map:
		bytes = mapBytes
		for name, element := range v {
			bytes += valueBytes + len(name) + Footprint(element)
		}
	case Set:
		for _, m := range v.Members {
			bytes += valueBytes + len(m)
		}
	default:
		scalar, _ := Scalar(v)
		bytes = len(scalar)
	}
	return valueBytes + bytes
}

// AppendKey appends the ordered encoding of a string, number or binary.
func AppendKey(b []byte, v Value) []byte {
	if n, ok := v.(Number); ok {
		return append(b, n.key...)
	}
	return append(AppendKeyPrefix(b, v), 0x00, 0x01)
}

// AppendKeyPrefix appends what the ordered encodings of all strings or binaries that begin with v begin with.
func AppendKeyPrefix(b []byte, v Value) []byte {
	scalar, _ := Scalar(v)
	for i := range len(scalar) {
		b = append(b, scalar[i])
		if scalar[i] == 0x00 {
			b = append(b, 0xff)
		}
	}
	return b
}
