package attr

import (
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
)

// JSON is a value as a request has it, before it is checked.
type JSON struct {
	S    *string  `json:",omitzero"`
	N    *string  `json:",omitzero"`
	B    []byte   `json:",omitzero"`
	BOOL *bool    `json:",omitzero"`
	NULL *bool    `json:",omitzero"`
	SS   []string `json:",omitzero"`
	NS   []string `json:",omitzero"`
	BS   [][]byte `json:",omitzero"`
	L    []JSON   `json:",omitzero"`
	M    JSONMap  `json:",omitzero"`
}

// JSONMap is an item, a key or a map as a request has it.
type JSONMap map[string]JSON

// ErrLongName refuses an attribute's name beyond MaxName.
var ErrLongName = apierr.InvalidValue("Attribute name is too large, must be at most %d bytes", MaxName)

// Value checks a value, and converts it.
func (j *JSON) Value() (Value, error) { return j.value(1) }

// Map checks an item or key, and converts it.
func (j JSONMap) Map() (Map, error) {
	if _, empty := j[""]; empty {
		return nil, apierr.InvalidValue("Empty attribute name")
	}
	return j.elements(1)
}

func (j JSONMap) elements(depth int) (m Map, err error) {
	m = make(Map, len(j))
	for name, element := range j {
		if len(name) > MaxName {
			return nil, ErrLongName
		} else if m[name], err = element.value(depth); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// types counts the fields that are set.
func (j *JSON) types() (n int) {
	for _, set := range [...]bool{j.S != nil, j.N != nil, j.B != nil, j.BOOL != nil, j.NULL != nil, j.SS != nil, j.NS != nil, j.BS != nil, j.L != nil, j.M != nil} {
		if set {
			n++
		}
	}
	return n
}

func (j *JSON) value(depth int) (_ Value, err error) {
	const one = "must contain exactly one of the supported datatypes"
	switch types := j.types(); {
	case types == 0:
		return nil, apierr.Invalid("Supplied AttributeValue is empty, " + one)
	case types > 1:
		return nil, apierr.Invalid("Supplied AttributeValue has more than one datatypes set, " + one)
	case depth > MaxDepth:
		return nil, ErrTooDeep
	case j.S != nil:
		return String(*j.S), nil
	case j.N != nil:
		return ParseNumber(*j.N)
	case j.B != nil:
		return Binary(j.B), nil
	case j.BOOL != nil:
		return Bool(*j.BOOL), nil
	case j.NULL != nil && !*j.NULL:
		return nil, apierr.InvalidValue("Null attribute value types must have the value of true")
	case j.NULL != nil:
		return Null{}, nil
	case j.M != nil:
		return j.M.elements(depth + 1)
	case j.L != nil:
		list := make(List, len(j.L))
		for i := range j.L {
			if list[i], err = j.L[i].value(depth + 1); err != nil {
				return nil, err
			}
		}
		return list, nil
	}
	return j.set()
}

// emptySet has DynamoDB's words for an empty set of each type.
var emptySet = map[Type]string{
	TypeString: "An string set  may not be empty",
	TypeNumber: "An number set  may not be empty",
	TypeBinary: "Binary sets should not be empty",
}

func (j *JSON) set() (Value, error) {
	set, given := Set{TypeString, slices.Clone(j.SS)}, j.SS
	if j.NS != nil {
		set.Of, given = TypeNumber, j.NS
	} else if j.BS != nil {
		set.Of = TypeBinary
	}
	for _, text := range j.NS {
		n, err := ParseNumber(text)
		if err != nil {
			return nil, err
		}
		set.Members = append(set.Members, n.key)
	}
	for _, b := range j.BS {
		set.Members = append(set.Members, string(b))
	}
	if len(set.Members) == 0 {
		return nil, apierr.InvalidValue("%s", emptySet[set.Of])
	}
	slices.Sort(set.Members)
	if count := len(set.Members); len(slices.Compact(set.Members)) == count {
		return set, nil
	} else if set.Of == TypeBinary {
		return nil, apierr.InvalidValue("Input collection of type BS contains duplicates.")
	}
	return nil, apierr.InvalidValue("Input collection [%s] contains duplicates.", strings.Join(given, ", "))
}

// MarshalJSON writes an item as the API has it.
func (m Map) MarshalJSON() ([]byte, error) { return m.AppendJSON(make([]byte, 0, m.JSONSize())), nil }

// AppendJSON is MarshalJSON for a buffer.
func (m Map) AppendJSON(b []byte) []byte {
	b = append(b, '{')
	start := len(b)
	for name, v := range m {
		if len(b) > start {
			b = append(b, ',')
		}
		b = appendValue(append(appendString(b, name), ':'), v)
	}
	return append(b, '}')
}

// AppendSortedJSON is AppendJSON with the names of all maps in ascending order, so that equal items have equal text.
func (m Map) AppendSortedJSON(b []byte) []byte {
	b = append(b, '{')
	for i, name := range slices.Sorted(maps.Keys(m)) {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendSorted(append(appendString(b, name), ':'), m[name])
	}
	return append(b, '}')
}

func appendSorted(b []byte, v Value) []byte {
	switch v := v.(type) {
	case Map:
		return append(v.AppendSortedJSON(append(b, `{"M":`...)), '}')
	case List:
		return append(appendArray(append(b, `{"L":`...), len(v), func(b []byte, i int) []byte { return appendSorted(b, v[i]) }), '}')
	}
	return appendValue(b, v)
}

func appendValue(b []byte, v Value) []byte {
	b = append(append(append(b, `{"`...), v.Type()...), `":`...)
	return append(appendContent(b, v), '}')
}

// appendContent appends a value without its type.
func appendContent(b []byte, v Value) []byte {
	switch v := v.(type) {
	case String:
		return appendString(b, string(v))
	case Number:
		return appendString(b, v.String())
	case Binary:
		return append(base64.StdEncoding.AppendEncode(append(b, '"'), []byte(v)), '"')
	case Bool:
		return strconv.AppendBool(b, bool(v))
	case Map:
		return v.AppendJSON(b)
	case List:
		return appendArray(b, len(v), func(b []byte, i int) []byte { return appendValue(b, v[i]) })
	case Set:
		return appendArray(b, len(v.Members), func(b []byte, i int) []byte { return appendContent(b, v.member(v.Members[i])) })
	}
	return append(b, "true"...) // of Null
}

func appendArray(b []byte, length int, appendElement func(b []byte, i int) []byte) []byte {
	b = append(b, '[')
	for i := range length {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendElement(b, i)
	}
	return append(b, ']')
}

// appendString quotes valid UTF-8.
func appendString[T string | []byte](b []byte, s T) []byte {
	b = append(b, '"')
	start := 0
	for i := range len(s) {
		switch c := s[i]; {
		case c == '"' || c == '\\':
			b, start = append(append(b, s[start:i]...), '\\', c), i+1
		case c < ' ':
			b, start = fmt.Appendf(append(b, s[start:i]...), `\u%04x`, c), i+1
		}
	}
	return append(append(b, s[start:]...), '"')
}
