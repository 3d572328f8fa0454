package codec

import (
	"slices"
	"strings"
	"unicode/utf8"
)

// Whether a text decodes is a replicated result, so every build must judge it alike. The standard
// library cannot do that, because its tables follow Unicode: Go 1.26 has version 15, and Go 1.27 has 17.
// This package therefore has its own tables.
//
// Decoding accepts the characters of Unicode 17, so that data written by a build of either Go opens.
// While a member may be a build of Go 1.26, a group also refuses the operations that NeedsUnicode17 reports.

// MaxText bounds a text field, in bytes.
const MaxText = 255

// Text codes single lines that are safe to print.
func (c *Coder) Text(fields ...*string) {
	for _, v := range fields {
		c.String(v, MaxText)
		if c.reading {
			c.Require(IsPrintable(*v))
		} else if addedSinceUnicode15.occursIn(*v) {
			c.sawUnicode17 = true
		}
	}
}

// NeedsUnicode17 reports whether a text field of v has a character that Unicode 15 lacks.
func NeedsUnicode17(v Value) bool {
	var c Coder
	v.Code(&c)
	return c.sawUnicode17
}

// IsPrintable reports whether a text is valid UTF-8, and all its characters are printable in Unicode 17.
func IsPrintable(text string) bool {
	return utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return !printableInUnicode17.has(r) })
}

// IsPrintableInUnicode15 is IsPrintable without the characters of later versions.
func IsPrintableInUnicode15(text string) bool {
	return IsPrintable(text) && !addedSinceUnicode15.occursIn(text)
}

func (s charset) occursIn(text string) bool { return strings.ContainsFunc(text, s.has) }

func (s charset) has(r rune) bool {
	if r < s[1] { // ASCII needs no search
		return r >= s[0]
	}
	boundsUpTo, _ := slices.BinarySearch(s, r+1)
	return boundsUpTo%2 == 1
}
