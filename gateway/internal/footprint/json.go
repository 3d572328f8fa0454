package footprint

import (
	"bytes"
	"encoding/binary"
)

const (
	jsonCopies    = 10  // of each byte: the decoder's growing buffer, a string, its bytes and the message
	rewriteCopies = 8   // more, if strings may be rebuilt for their escapes or invalid UTF-8
	valueBytes    = 256 // of an entry of an array or object
	nameBytes     = 128 // of a field's name
)

// JSON measures JSON text that arrives in parts. The zero value is ready to use.
type JSON struct {
	Size
	open            int // objects and arrays
	quoted, escaped bool
	plain           int64 // bytes for which rewriteCopies are not counted
	rewritten       bool
}

// Scan adds the next part.
func (s *JSON) Scan(p []byte) {
	s.Bytes += jsonCopies * int64(len(p))
	s.plain += int64(len(p))
	if s.rewritten || !isPlain(p) {
		s.Bytes, s.plain, s.rewritten = s.Bytes+rewriteCopies*s.plain, 0, true
	}
	for i := 0; i < len(p); i++ {
		if s.quoted {
			i += s.skipString(p[i:]) - 1
			continue
		}
		switch p[i] {
		case '"':
			s.quoted = true
		case '{', '[':
			s.open++
			s.reach(s.open)
			s.Bytes += messageBytes
		case '}', ']':
			s.open = max(s.open-1, 0)
		case ',':
			s.Bytes += valueBytes
		case ':':
			s.Bytes += nameBytes
		}
	}
}

// Complete reports whether the text has an object or array, and ends outside of all.
func (s *JSON) Complete() bool { return s.Depth > 0 && s.open == 0 && !s.quoted }

// skipString consumes text within a string, up to and including the next quotation mark.
func (s *JSON) skipString(p []byte) (consumed int) {
	if s.escaped {
		s.escaped = false
		return 1
	}
	text, _, found := bytes.Cut(p, []byte(`"`))
	escapes := (len(text)-len(bytes.TrimRight(text, `\`)))%2 == 1
	if !found {
		s.escaped = escapes
		return len(p)
	}
	s.quoted = escapes
	return len(text) + 1
}

// isPlain reports whether text is ASCII without escapes.
func isPlain(text []byte) bool {
	var all uint64
	p := text
	for ; len(p) >= 8; p = p[8:] {
		all |= binary.LittleEndian.Uint64(p)
	}
	for _, b := range p {
		all |= uint64(b)
	}
	return all&0x8080808080808080 == 0 && bytes.IndexByte(text, '\\') < 0
}
