package attr

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"strconv"
	"unicode/utf8"
)

// Item is a Map or a Checked.
type Item interface {
	Size() int
	JSONSize() int
	AppendJSON(b []byte) []byte
	// Key returns an attribute, or nil unless it is a string, number or binary.
	Key(name string) Value
}

// Key implements Item.
func (m Map) Key(name string) Value {
	switch v := m[name].(type) {
	case String, Number, Binary:
		return v
	}
	return nil
}

// Checked is the stored form of an item that has passed Check. Its methods give what those of the decoded Map would,
// in a fraction of the time, because they build no maps and copy no values.
type Checked struct {
	cbor           []byte
	size, jsonSize int
}

// Check reads a stored item without decoding it. The result aliases raw.
//
// It accepts all that Encode writes for an item within the limits, and nothing that Decode refuses. A caller gives
// other bytes to Decode, which knows more forms of CBOR, and says what is wrong with the rest.
func Check(raw []byte) (_ Checked, ok bool) {
	if len(raw) == 0 || raw[0] != itemFormat {
		return Checked{}, false
	}
	c := checker{tokens: tokens{raw[1:]}}
	if item := c.next(); item.of != TypeMap || !c.attributes(item.length, 1) || len(c.rest) > 0 {
		return Checked{}, false
	}
	return Checked{raw[1:], c.size, c.jsonSize}, true
}

// Size is Map.Size.
func (c Checked) Size() int { return c.size }

// JSONSize is Map.JSONSize.
func (c Checked) JSONSize() int { return c.jsonSize }

// AppendJSON is Map.AppendJSON. It writes the names of each map in their stored order.
func (c Checked) AppendJSON(b []byte) []byte {
	r := tokens{c.cbor}
	return appendStoredContent(b, &r, r.next())
}

// Key returns a copy of an attribute that can be part of a key, or nil unless it is a string, number or binary.
func (c Checked) Key(name string) Value {
	r := tokens{c.cbor}
	for range r.next().length {
		if string(r.next().content) != name {
			r.skip()
			continue
		}
		switch t := r.next(); t.of {
		case TypeString:
			return String(t.content)
		case TypeNumber:
			return t.number
		case TypeBinary:
			return Binary(t.content)
		}
		break
	}
	return nil
}

// checker adds up the sizes of stored values. Its methods report whether those are valid.
type checker struct {
	tokens
	size, jsonSize int
}

// attributes reads the elements of a map, whose values are at some depth. Their names must have the order of
// deterministic CBOR, which shows that none is repeated.
func (c *checker) attributes(count, depth int) bool {
	c.jsonSize += len(`{}`)
	var previous []byte
	for i := range count {
		t := c.next()
		name := t.content
		ordered := i == 0 || cmp.Or(len(previous)-len(name), bytes.Compare(previous, name)) < 0
		if t.of != TypeString || !ordered || !c.scalar(t) || !c.value(depth) {
			return false
		}
		c.jsonSize += len(`:,`)
		previous = name
	}
	return true
}

func (c *checker) value(depth int) bool {
	if depth > MaxDepth {
		return false
	}
	t := c.next()
	c.jsonSize += len(`{"":}`) + len(t.of)
	switch t.of {
	case TypeBool, TypeNull:
		c.size++
		c.jsonSize += len("false")
		return true
	case TypeMap:
		c.size += containerSize + t.length
		return c.attributes(t.length, depth+1)
	case TypeList:
		c.size += containerSize + t.length
		c.jsonSize += len(`[]`) + t.length*len(`,`)
		for range t.length {
			if !c.value(depth + 1) {
				return false
			}
		}
		return true
	case TypeStringSet, TypeNumberSet, TypeBinarySet:
		c.jsonSize += len(`[]`) + t.length*len(`,`)
		return c.members(t.of[:1], t.length)
	}
	return c.scalar(t)
}

// members reads those of a set, which must ascend.
func (c *checker) members(of Type, count int) bool {
	var previous token
	for i := range count {
		t := c.next()
		ordered := i == 0 || previous.number.Less(t.number) || bytes.Compare(previous.content, t.content) < 0
		if t.of != of || !ordered || !c.scalar(t) {
			return false
		}
		previous = t
	}
	return true
}

func (c *checker) scalar(t token) bool {
	switch t.of {
	case TypeString:
		c.size += len(t.content)
		c.jsonSize += quotedSize(t.content)
		return utf8.Valid(t.content)
	case TypeBinary:
		c.size += len(t.content)
		c.jsonSize += len(`""`) + base64.StdEncoding.EncodedLen(len(t.content))
		return true
	case TypeNumber:
		c.size += t.number.size()
		c.jsonSize += scalarSize(TypeNumber, t.number.key)
		return true
	}
	return false
}

// appendStoredValue is appendValue for the next value of a checked item.
func appendStoredValue(b []byte, r *tokens) []byte {
	t := r.next()
	b = append(append(append(b, `{"`...), t.of...), `":`...)
	return append(appendStoredContent(b, r, t), '}')
}

// appendStoredContent is appendContent for a token, whose elements it reads from r.
func appendStoredContent(b []byte, r *tokens, t token) []byte {
	switch t.of {
	case TypeString:
		return appendString(b, t.content)
	case TypeNumber:
		return appendString(b, t.number.String())
	case TypeBinary:
		return append(base64.StdEncoding.AppendEncode(append(b, '"'), t.content), '"')
	case TypeBool:
		return strconv.AppendBool(b, t.truth)
	case TypeNull:
		return append(b, "true"...)
	case TypeMap:
		b = append(b, '{')
		for i := range t.length {
			if i > 0 {
				b = append(b, ',')
			}
			b = appendStoredValue(append(appendString(b, r.next().content), ':'), r)
		}
		return append(b, '}')
	case TypeList:
		return appendArray(b, t.length, func(b []byte, _ int) []byte { return appendStoredValue(b, r) })
	}
	return appendArray(b, t.length, func(b []byte, _ int) []byte { return appendStoredContent(b, r, r.next()) })
}
