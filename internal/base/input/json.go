package input

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/text/transform"
)

// Package encoding/json replaces both of these by U+FFFD, so that two different keys would become one.
var (
	ErrNotUTF8       = fmt.Errorf("%w UTF-8", ErrEncoding)
	ErrHalfCharacter = errors.New(`an escape \u of half a character`)
)

// CheckJSON returns ErrNotUTF8 or ErrHalfCharacter if decoding would alter a string. It does not check the syntax.
func CheckJSON(text []byte) error {
	_, err := checkedPrefix(text, true)
	return err
}

// JSON returns a reader that fails where CheckJSON would. It reads a few bytes ahead of what it returns.
func JSON(r io.Reader) io.Reader { return transform.NewReader(r, jsonChecker{}) }

type jsonChecker struct{ transform.NopResetter }

// Transform implements transform.Transformer.
func (jsonChecker) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	n, err := checkedPrefix(src, atEOF)
	if copy(dst, src[:n]) < n {
		return 0, 0, transform.ErrShortDst
	}
	return n, n, err
}

const escapeBytes = len(`\u0000`)

// checkedPrefix returns the length of the valid start of text, and why the rest is not.
func checkedPrefix(text []byte, atEOF bool) (n int, _ error) {
	for n < len(text) {
		switch rest := text[n:]; {
		case rest[0] != '\\' && rest[0] < utf8.RuneSelf:
			n++
		case !atEOF && len(rest) < 2*escapeBytes:
			return n, transform.ErrShortSrc
		case rest[0] != '\\':
			c, size := utf8.DecodeRune(rest)
			if c == utf8.RuneError && size == 1 {
				return n, ErrNotUTF8
			}
			n += size
		case !utf16.IsSurrogate(escaped(rest)):
			n = min(n+2, len(text))
		case utf16.DecodeRune(escaped(rest), escaped(rest[escapeBytes:])) == utf8.RuneError:
			return n, ErrHalfCharacter
		default:
			n += 2 * escapeBytes
		}
	}
	return n, nil
}

// escaped returns the code of the \uXXXX with which text begins, or 0.
func escaped(text []byte) rune {
	if len(text) < escapeBytes || text[0] != '\\' || text[1] != 'u' {
		return 0
	}
	code, _ := strconv.ParseUint(string(text[2:escapeBytes]), 16, 16) // the decoder refuses other digits
	return rune(code)
}
