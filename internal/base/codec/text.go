package codec

import (
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// Whether an operation decodes is a replicated result, so every build must judge its text alike. The standard
// library cannot do that, because its tables follow Unicode: Go 1.26 has version 15, and Go 1.27 has 17.
// For example, if a client's name had the emoji U+1FAE9, replicas of Go 1.27 would add the client, and
// replicas of Go 1.26 would refuse the operation as malformed. Their states would then differ.
//
// Operations are therefore decoded with a fixed table of Unicode 15, which every release can read.
// Everything else is decoded with the standard library's tables, because an earlier release
// that was built with a later Go may have stored later characters.

// MaxText bounds a text field, in bytes.
const MaxText = 255

// Text codes single lines that are safe to print.
func (c *Coder) Text(fields ...*string) {
	for _, v := range fields {
		c.String(v, MaxText)
		if c.portable {
			c.Require(IsPortable(*v))
		} else if c.reading {
			c.Require(IsPrintable(*v))
		}
	}
}

// DecodePortable is Decode for an operation. Its texts must pass IsPortable.
func DecodePortable(raw []byte, v Value) error {
	c := Coder{reading: true, portable: true, r: wire.NewReader(raw)}
	v.Code(&c)
	return c.r.Done()
}

// IsPrintable reports whether a text is valid UTF-8 that this build can print.
func IsPrintable(text string) bool { return consistsOf(text, strconv.IsPrint) }

// IsPortable reports whether a text is valid UTF-8 that every build can print.
func IsPortable(text string) bool { return consistsOf(text, inUnicode15) }

// QuotePortable is strconv.Quote with the same result in every build.
func QuotePortable(text string) string {
	var quoted strings.Builder
	for _, r := range strconv.Quote(text) {
		if inUnicode15(r) {
			quoted.WriteRune(r)
		} else {
			quoted.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		}
	}
	return quoted.String()
}

func consistsOf(text string, allowed func(rune) bool) bool {
	for i := range len(text) {
		if rest := text[i:]; rest[0] < ' ' || rest[0] > '~' {
			return utf8.ValidString(rest) && !strings.ContainsFunc(rest, func(r rune) bool { return !allowed(r) })
		}
	}
	return true
}

func inUnicode15(r rune) bool {
	boundsUpTo, _ := slices.BinarySearch(unicode15, r+1)
	return boundsUpTo%2 == 1
}
