package typed

import (
	"reflect"
	"time"
)

// One byte of an encoding can be a zero struct with an array of 4 kB, so a request of 64 KiB can decode to
// 256 MiB. DecodedSize finds that out before anything is allocated, by following the encoding along its type.
//
// The size decides a replicated result. So it is not Go's: it is the same on every processor, and
// leaves out the fields of later versions.
const (
	// MaxDecodedBytes bounds the DecodedSize of a request.
	MaxDecodedBytes = 16 << 20

	wordBytes = 8 // what anything but an array or a struct counts as

	majorTag = 6
	null     = 0xf6
)

// shape is what DecodedSize needs of a type.
type shape struct {
	kind    reflect.Kind // Invalid for a type whose encoding is a single item
	length  int          // of an array
	element *shape       // nil for an array of bytes, which is a single item too
	fields  map[string]shapedField
}

type shapedField struct {
	since int
	shape *shape
}

// shapeOf takes a type that converterOf has accepted.
func shapeOf(t reflect.Type) *shape {
	s := &shape{kind: t.Kind()}
	switch {
	case t == reflect.TypeFor[time.Time]():
		s.kind = reflect.Invalid
	case s.kind == reflect.Struct:
		s.fields = map[string]shapedField{}
		for declared := range t.Fields() {
			f := must(fieldOf(declared, 0))
			s.fields[f.name] = shapedField{f.since, shapeOf(declared.Type)}
		}
	case s.kind == reflect.Array:
		if s.length = t.Len(); t.Elem().Kind() != reflect.Uint8 {
			s.element = shapeOf(t.Elem())
		}
	case s.kind == reflect.Map, s.kind == reflect.Pointer, s.kind == reflect.Slice && t.Elem().Kind() != reflect.Uint8:
		s.element = shapeOf(t.Elem())
	default:
		s.kind = reflect.Invalid
	}
	return s
}

// zeroSize returns the size of the zero value, up to just above MaxDecodedBytes.
func (s *shape) zeroSize(version int) (size int64) {
	switch {
	case s.kind == reflect.Struct:
		for _, f := range s.fields { //order-free: a sum
			if f.since <= version {
				size += f.shape.zeroSize(version)
			}
		}
	case s.kind != reflect.Array:
		size = wordBytes
	case s.element == nil:
		size = int64(s.length)
	default:
		size = int64(min(s.length, MaxDecodedBytes+1)) * max(s.element.zeroSize(version), wordBytes) // even an empty one is visited
	}
	return min(size, MaxDecodedBytes+1)
}

// measurement is the state of one DecodedSize.
type measurement struct {
	items
	version int
	size    int64
}

// DecodedSize returns about how many bytes the lists, maps and pointers of an encoding take when it is decoded, or
// MaxDecodedBytes+1 if that is more. If ok is false, DecodeExact would fail.
func (c Value[T]) DecodedSize(encoded []byte, version int) (bytes int, ok bool) {
	m := measurement{items: items{encoded}, version: version}
	ok = m.value(c.shape)
	return int(min(m.size, MaxDecodedBytes+1)), ok
}

// value reads one value, and reports whether it has the shape.
func (m *measurement) value(s *shape) bool {
	if s.kind == reflect.Pointer && len(m.rest) > 0 && m.rest[0] != null {
		m.size += s.element.zeroSize(m.version)
		s = s.element
	}
	major, count, ok := m.next()
	switch {
	case !ok || major == majorTag:
		return false
	case major != majorArray && major != majorMap:
		return true // if it has another type, the decoder allocates nothing for it
	case count > MaxElements:
		return false
	case major == majorMap && s.kind == reflect.Struct:
		return m.fields(s, int(count))
	case major == majorMap && s.kind == reflect.Map, major == majorArray && s.kind == reflect.Slice:
		m.size += int64(count) * s.element.zeroSize(m.version)
	case major != majorArray || s.kind != reflect.Array || s.element == nil:
		return false
	}
	for range count {
		if major == majorMap && !m.value(&shape{}) || !m.value(s.element) {
			return false
		}
	}
	return true
}

func (m *measurement) fields(s *shape, count int) bool {
	for range count {
		before := m.rest
		major, length, ok := m.next()
		read := before[:len(before)-len(m.rest)]
		if !ok || major != majorText || length >= uint64(len(read)) {
			return false
		}
		f, known := s.fields[string(read[len(read)-int(length):])]
		if !known || f.since > m.version || !m.value(f.shape) {
			return false
		}
	}
	return true
}
